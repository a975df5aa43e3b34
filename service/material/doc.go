// Package material implements the algorithms on key material. Symmetric ciphertexts have Lockstep's own format. RSA,
// elliptic curves, Ed25519, HMAC, ML-DSA and ML-KEM follow their standards exactly, so that other software can verify
// and decrypt the results. The package generates, imports and parses material. It knows nothing of names, policies or
// storage: callers decide beforehand who may use which material.
//
// The package guarantees the following:
//   - Ciphertexts, signatures, MACs and stored material from any release work with every later release.
//   - A symmetric ciphertext decrypts under only one material (key commitment), and its encryption context and header
//     cannot be changed.
//   - Every symmetric or RSA ciphertext that fails to decrypt gives the same error.
//   - A key spec supports only the operations that kms.KeySpec.Spec lists for it.
//   - In FIPS mode, only algorithms that the FIPS module covers are used.
//
// The package does not hide the length of a plaintext, and it cannot wipe the copies that the standard library makes
// internally. DESIGN.md lists those copies.
//
// The byte layout of a ciphertext version and the stored encodings must never change. A new layout needs a new version
// byte. DESIGN.md draws the layouts, and testdata has their golden vectors.
package material
