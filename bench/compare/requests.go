package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-kms/lockstep/bench/lab"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the parts of the request bodies. plaintext is 32 bytes in base64.
const (
	plaintext         = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	encryptionContext = `"encryption_context":{"purpose":"bench"}`
	encryptBody       = `{"plaintext":"` + plaintext + `",` + encryptionContext + `}`
	dataKeyBody       = `{"key_spec":"AES_256",` + encryptionContext + `}`
	batchSize         = 100
)

// request is the HTTP request that a row repeats.
type request struct {
	url     string
	body    string // "" makes the request a GET, and anything else a POST
	headers []string
	// signer, if set, signs the request with SigV4 before each measurement, because a signature lasts only 5 minutes.
	signer    *lab.Credential
	operation string // X-Amz-Target of a signed request
	batch     bool   // The response has batchSize results.
	allNodes  bool   // The request makes the other nodes work too, so their CPU time counts.
}

// rest returns a request of root to the REST door.
func (s *server) rest(path, body string) request {
	return request{url: s.URL + path, body: body, headers: []string{s.cluster.Root().Header()}}
}

// restBatch returns a request of root to the REST door, with the batch whose items item returns.
func (s *server) restBatch(path string, item func(i int) string) request {
	r := s.rest(path, `{"items":`+batchItems(item)+`}`)
	r.batch = true
	return r
}

// batchItems returns a JSON array of batchSize items.
func batchItems(item func(i int) string) string {
	items := make([]string, batchSize)
	for i := range items {
		items[i] = item(i)
	}
	return "[" + strings.Join(items, ",") + "]"
}

func floorRequest(endpoint string) requestMaker {
	return func(_ context.Context, s *server) (request, error) {
		return request{url: s.URL + "/v1/keys/k/" + endpoint, body: encryptBody}, nil
	}
}

func encrypt(_ context.Context, s *server) (request, error) {
	return s.rest("/v1/keys/"+s.key+"/encrypt", encryptBody), nil
}

func encryptSigned(ctx context.Context, s *server) (request, error) {
	key, user, err := s.createPolicyKey(ctx)
	return request{url: s.URL + "/v1/keys/" + key + "/encrypt", body: encryptBody, signer: &user}, err
}

func encryptAWS(_ context.Context, s *server) (request, error) {
	body := `{"KeyId":"` + s.key + `","Plaintext":"` + plaintext + `","EncryptionContext":{"purpose":"bench"}}`
	return request{url: s.URL + "/", body: body, signer: new(s.cluster.Root()), operation: "TrentService.Encrypt"}, nil
}

func decryptBody(ciphertext string) string {
	return `{"ciphertext":"` + ciphertext + `",` + encryptionContext + `}`
}

func decrypt(_ context.Context, s *server) (request, error) {
	return s.rest("/v1/decrypt", decryptBody(s.ciphertext)), nil
}

func dataKey(_ context.Context, s *server) (request, error) {
	return s.rest("/v1/keys/"+s.key+"/generate-data-key", dataKeyBody), nil
}

func generateMac(ctx context.Context, s *server) (request, error) {
	key, err := s.createKey(ctx, `{"key_spec":"HMAC_256","key_usage":"GENERATE_VERIFY_MAC"}`)
	return s.rest("/v1/keys/"+key+"/generate-mac", `{"message":"`+plaintext+`","mac_algorithm":"HMAC_SHA_256"}`), err
}

func sign(spec kms.KeySpec, algorithm kms.SigningAlgorithm) requestMaker {
	return func(ctx context.Context, s *server) (request, error) {
		key, err := s.createKey(ctx, fmt.Sprintf(`{"key_spec":%q,"key_usage":"SIGN_VERIFY"}`, spec))
		body := fmt.Sprintf(`{"message":%q,"signing_algorithm":%q}`, plaintext, algorithm)
		return s.rest("/v1/keys/"+key+"/sign", body), err
	}
}

func describe(_ context.Context, s *server) (request, error) {
	r := s.rest("/v1/keys/"+s.key, "")
	r.allNodes = true // The follower confirms its view with the leader, which asks the voters.
	return r, nil
}

func getSecret(ctx context.Context, s *server) (request, error) {
	path := "/v1/secrets/bench%2F" + s.uniqueName() + "/value"
	value := base64.StdEncoding.EncodeToString([]byte(`{"password":"0123456789abcdefg"}`)) // 32 bytes
	err := s.post(ctx, path, fmt.Sprintf(`{"value":%q,"key_id":%q}`, value, s.key), &struct{}{})
	return s.rest(path, ""), err
}

// encryptBatch returns the maker of a batch with the given number of distinct encryption contexts.
func encryptBatch(contexts int) requestMaker {
	return func(_ context.Context, s *server) (request, error) {
		return s.encryptBatchUnder(s.key, contexts), nil
	}
}

func (s *server) encryptBatchUnder(key string, contexts int) request {
	return s.restBatch("/v1/keys/"+key+"/encrypt-batch", func(i int) string {
		return fmt.Sprintf(`{"plaintext":%q,"encryption_context":{"purpose":"bench-%d"}}`, plaintext, i%contexts)
	})
}

// reEncryptBatch is like encryptBatch. It rotates a key of its own, so that the other rows are not affected.
func reEncryptBatch(contexts int) requestMaker {
	return func(ctx context.Context, s *server) (request, error) {
		key, err := s.createKey(ctx, "{}")
		if err != nil {
			return request{}, err
		}

		path := "/v1/keys/" + key
		var old struct {
			Results [batchSize]struct{ Ciphertext string }
		}
		if err := s.post(ctx, path+"/encrypt-batch", s.encryptBatchUnder(key, contexts).body, &old); err != nil {
			return request{}, err
		}

		err = s.post(ctx, path+"/rotate", "{}", &struct{}{})
		return s.restBatch(path+"/re-encrypt-batch", func(i int) string {
			return fmt.Sprintf(`{"ciphertext":%q,"encryption_context":{"purpose":"bench-%d"}}`,
				old.Results[i].Ciphertext, i%contexts)
		}), err
	}
}

// baoRewrapBatch uses a key without derivation, which is OpenBao's default and its cheapest kind.
func baoRewrapBatch(ctx context.Context, s *server) (request, error) {
	if err := s.vault.Call(ctx, "/v1/sys/mounts/transit", `{"type":"transit"}`, nil); err != nil {
		return request{}, err
	}

	var old struct {
		Data struct {
			Results [batchSize]struct{ Ciphertext string } `json:"batch_results"`
		}
	}
	items := batchItems(func(int) string { return `{"plaintext":"` + plaintext + `"}` })
	if err := s.vault.Call(ctx, "/v1/transit/encrypt/bench", `{"batch_input":`+items+`}`, &old); err != nil {
		return request{}, err
	}

	err := s.vault.Call(ctx, "/v1/transit/keys/bench/rotate", "{}", nil)
	items = batchItems(func(i int) string { return `{"ciphertext":"` + old.Data.Results[i].Ciphertext + `"}` })
	return request{url: s.URL + "/v1/transit/rewrap/bench", body: `{"batch_input":` + items + `}`,
		headers: []string{"X-Vault-Token: " + s.vault.Token}, batch: true}, err
}

func decryptBatch(_ context.Context, s *server) (request, error) {
	return s.restBatch("/v1/decrypt-batch", func(int) string { return decryptBody(s.ciphertext) }), nil
}

func dataKeyBatch(_ context.Context, s *server) (request, error) {
	return s.restBatch("/v1/keys/"+s.key+"/generate-data-key-batch", func(int) string { return dataKeyBody }), nil
}

func vaultBatch(ctx context.Context, s *server) (request, error) {
	url, name, root := s.cluster.VaultURL(s.Node), s.uniqueName(), s.cluster.Root()
	if url == "" {
		return request{}, errors.New("the cluster does not serve Vault's API; start it with --vault, or choose -rows")
	}
	_, err := s.createKey(ctx, `{"alias_name":"alias/`+name+`"}`)
	items := batchItems(func(int) string { return `{"plaintext":"` + plaintext + `","context":"YmVuY2gtMA=="}` })
	return request{url: url + "/v1/transit/encrypt/" + name, body: `{"batch_input":` + items + `}`,
		headers: []string{"X-Vault-Token: " + root.ID + "." + root.Secret}, batch: true}, err
}
