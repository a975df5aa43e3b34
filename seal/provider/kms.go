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

const maxResponseBytes = 64 << 10

// awsKMS is a Provider whose key is in AWS KMS or in a compatible service, such as another Lockstep cluster.
type awsKMS struct {
	*awsenv.KMS
	key    string // the key as given in the provider's address
	region string // the region that receives the requests
	env    awsenv.Env
}

func newKMS(key string, env awsenv.Env) (*awsKMS, error) {
	region := env.Region()
	if parts := strings.Split(key, ":"); len(parts) == 6 && parts[0] == "arn" {
		region = parts[3]
	}
	service, err := env.KMS(region, maxResponseBytes)
	if err != nil {
		return nil, err
	}
	return &awsKMS{KMS: service, key: key, region: region, env: env}, nil
}

// encryptionContext returns the encryption context for a cluster. It binds a ciphertext to that cluster, and lets the
// KMS's policies and audit trail refer to the cluster.
func encryptionContext(cluster string) map[string]string {
	return map[string]string{"lockstep:cluster": cluster, "lockstep:purpose": "auto-unseal"}
}

type (
	kmsRequest struct {
		KeyID             string `json:"KeyId"`
		Plaintext         []byte `json:",omitempty"`
		CiphertextBlob    []byte `json:",omitempty"`
		EncryptionContext map[string]string
	}
	kmsResponse struct {
		KeyID          string `json:"KeyId"`
		Plaintext      []byte
		CiphertextBlob []byte
	}
)

// Encrypt implements Provider.
func (k *awsKMS) Encrypt(ctx context.Context, cluster string, key []byte) (string, []byte, error) {
	var a kmsResponse
	err := k.Call(ctx, "Encrypt",
		&kmsRequest{KeyID: k.key, Plaintext: key, EncryptionContext: encryptionContext(cluster)}, &a)
	if err != nil {
		return "", nil, err
	}
	if a.KeyID == "" || len(a.CiphertextBlob) == 0 {
		return "", nil, fmt.Errorf("the Encrypt response from %s has no key or no ciphertext", k.Endpoint)
	}
	return SchemeKMS + a.KeyID, a.CiphertextBlob, nil
}

// Decrypt implements Provider.
func (k *awsKMS) Decrypt(ctx context.Context, cluster, name string, ciphertext []byte) (secret.Bytes, error) {
	var a kmsResponse
	err := k.Call(ctx, "Decrypt", &kmsRequest{KeyID: k.localARN(name), CiphertextBlob: ciphertext,
		EncryptionContext: encryptionContext(cluster)}, &a)
	if err != nil {
		return nil, err
	}
	return a.Plaintext, nil
}

// localARN converts a stored key name to the ARN that is valid in the configured region. The replica keys of a
// multi-Region key decrypt each other's ciphertexts. Their ARNs differ only in the region, but each region accepts only
// its own ARN.
func (k *awsKMS) localARN(name string) string {
	parts := strings.Split(strings.TrimPrefix(name, SchemeKMS), ":")
	if len(parts) == 6 && parts[0] == "arn" && strings.HasPrefix(parts[5], "key/mrk-") {
		parts[3] = k.region
	}
	return strings.Join(parts, ":")
}

// maxClusters limits the length of a chain of clusters that unseal each other.
const maxClusters = 8

// Clusters implements Provider. It reads the cluster IDs from the service's health endpoint. Only Lockstep has that
// endpoint, so the result is nil for any other service.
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
	if json.NewDecoder(io.LimitReader(got.Body, maxResponseBytes)).Decode(&health) != nil {
		return nil
	}
	all := health.Clusters[:min(len(health.Clusters), maxClusters)]
	if slices.ContainsFunc(all, func(id string) bool { _, err := hex.DecodeString(id); return err != nil || len(id) > 64 }) {
		return nil
	}
	return all
}
