package provider

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/secret"
)

const maxAnswer = 64 << 10

// awsKMS has its key in AWS KMS, or in what speaks like it: another cluster.
type awsKMS struct {
	*awsenv.KMS
	key    string // as the address has it
	region string // that is asked
	env    awsenv.Env
}

func newKMS(key string, env awsenv.Env) (*awsKMS, error) {
	region := env.Region()
	if parts := strings.Split(key, ":"); len(parts) == 6 && parts[0] == "arn" {
		region = parts[3]
	}
	service, err := env.KMS(region, maxAnswer)
	if err != nil {
		return nil, err
	}
	return &awsKMS{KMS: service, key: key, region: region, env: env}, nil
}

// contextOf is the encryption context: a ciphertext of one cluster opens for no other, and a policy or an audit trail there can name it.
func contextOf(cluster string) map[string]string {
	return map[string]string{"lockstep:cluster": cluster, "lockstep:purpose": "auto-unseal"}
}

type (
	message struct {
		KeyID             string `json:"KeyId"`
		Plaintext         []byte `json:",omitempty"`
		CiphertextBlob    []byte `json:",omitempty"`
		EncryptionContext map[string]string
	}
	answer struct {
		KeyID          string `json:"KeyId"`
		Plaintext      []byte
		CiphertextBlob []byte
	}
)

// Encrypt implements Provider.
func (k *awsKMS) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	var a answer
	err := k.Call(ctx, "Encrypt", &message{KeyID: k.key, Plaintext: key, EncryptionContext: contextOf(cluster)}, &a)
	if err != nil {
		return "", nil, err
	}
	if a.KeyID == "" || len(a.CiphertextBlob) == 0 {
		return "", nil, fmt.Errorf("the answer to Encrypt at %s has no key or no ciphertext", k.Endpoint)
	}
	return SchemeKMS + a.KeyID, a.CiphertextBlob, nil
}

// Decrypt implements Provider.
func (k *awsKMS) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	var a answer
	err := k.Call(ctx, "Decrypt", &message{KeyID: k.here(name), CiphertextBlob: ciphertext,
		EncryptionContext: contextOf(cluster)}, &a)
	if err != nil {
		return nil, err
	}
	return a.Plaintext, nil
}

// here returns the ARN of a stored key name, as the region that is asked knows it. The replicas of a multi-Region key
// decrypt each other's ciphertexts, and their ARNs differ in the region alone; each region accepts only its own.
func (k *awsKMS) here(name string) string {
	parts := strings.Split(strings.TrimPrefix(name, SchemeKMS), ":")
	if len(parts) == 6 && parts[0] == "arn" && strings.HasPrefix(parts[5], "key/mrk-") {
		parts[3] = k.region
	}
	return strings.Join(parts, ":")
}

// maxClusters is how many clusters are looked at, one behind the other.
const maxClusters = 8

// Clusters implements Provider. What is no cluster does not say so in these words.
func (k *awsKMS) Clusters(ctx context.Context) []string {
	if k.env.Endpoint("KMS") == "" {
		return nil
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(k.Endpoint, "/")+"/v1/sys/health", nil)
	if err != nil {
		return nil
	}
	got, err := k.Do(q)
	if err != nil {
		return nil
	}
	defer got.Body.Close()
	var health struct {
		Clusters []string `json:"unseal_clusters"`
	}
	if json.NewDecoder(io.LimitReader(got.Body, maxAnswer)).Decode(&health) != nil {
		return nil
	}
	all := health.Clusters[:min(len(health.Clusters), maxClusters)]
	if slices.ContainsFunc(all, func(id string) bool { _, err := hex.DecodeString(id); return err != nil || len(id) > 64 }) {
		return nil
	}
	return all
}
