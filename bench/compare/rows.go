package main

import (
	"context"
	"crypto"
	"crypto/elliptic"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"filippo.io/mldsa"

	"github.com/lockstep-kms/lockstep/kms"
)

// row is one line of the results.
type row struct {
	name     string
	baseline string // name of the row that this one is compared with; "" for none
	server   serverKind
	request  requestMaker
	// library, if set, is the row's cryptography without Lockstep. Its CPU time is added to the baseline's.
	library libraryMaker
	// oneClient makes the row use a single connection, and compare latency instead of CPU time.
	oneClient bool
}

// requestMaker creates what a request needs on the server, such as a key, and returns the request.
type requestMaker func(context.Context, *server) (request, error)

const baoRow = "rewrap-bao"

// allRows lists the rows in the order in which they are measured. Cheap rows stand close to their baseline, because
// drift in the machine's speed distorts their ratios most. Unless a comment says otherwise, a request goes to the REST
// door of a follower in a cluster of three nodes, with Basic authentication, lease check, authorization and audit
// record.
var allRows = []row{
	// These are the two endpoints of bench/floor, and an encryption of 32 bytes.
	{name: "echo", baseline: "minimal", server: floor, request: floorRequest("echo")},
	{name: "minimal", server: floor, request: floorRequest("encrypt")},
	{name: "encrypt", baseline: "minimal", request: encrypt},

	// These are the other operations with a symmetric key. The secret is read, not written.
	{name: "decrypt", baseline: "minimal", request: decrypt, library: bareDecrypt},
	{name: "data-key", baseline: "minimal", request: dataKey, library: bareDataKey},
	{name: "mac", baseline: "minimal", request: generateMac, library: bareMac},
	{name: "secret", baseline: "minimal", request: getSecret, library: bareDecrypt},
	{name: "describe", baseline: "minimal", request: describe},

	// These are the encryption in other ways: signed with SigV4 by a user under a key policy of 10 statements, through
	// the AWS KMS door, with the setting lean_http off, and over TLS on connections that stay open.
	{name: "encrypt-sigv4", baseline: "minimal", request: encryptSigned},
	{name: "encrypt-aws", baseline: "minimal", request: encryptAWS},
	{name: "encrypt-no-lean", baseline: "minimal", server: noLeanCluster, request: encrypt},
	{name: "minimal-tls", baseline: "minimal", server: tlsFloor, request: floorRequest("encrypt")},
	{name: "encrypt-tls", baseline: "minimal-tls", server: tlsCluster, request: encrypt},

	// A batch has 100 items. They share one encryption context, except in batch-contexts.
	{name: "batch-vault", baseline: "batch", request: vaultBatch},
	{name: "batch", baseline: "minimal", request: encryptBatch(1)},
	{name: "batch-contexts", baseline: "minimal", request: encryptBatch(batchSize)},
	{name: "batch-decrypt", baseline: "minimal", request: decryptBatch},
	{name: "batch-data-key", baseline: "minimal", request: dataKeyBatch},

	// These move 100 ciphertexts from version 1 of a key to version 2. OpenBao is one node with an audit file.
	{name: "rewrap", baseline: "batch", request: reEncryptBatch(1)},
	{name: baoRow, baseline: "rewrap", server: openBao, request: baoRewrapBatch},
	{name: "rewrap-contexts", baseline: "batch-contexts", request: reEncryptBatch(batchSize)},

	// These show how long a client waits that is alone, as a script or Terraform is.
	{name: "one-encrypt", request: encrypt, oneClient: true},
	{name: "one-describe", baseline: "one-encrypt", request: describe, oneClient: true},

	signRow("rsa-2048", kms.RSA2048, kms.RSASSAPSSSHA256, bareRSA(2048)),
	signRow("rsa-3072", kms.RSA3072, kms.RSASSAPSSSHA256, bareRSA(3072)),
	signRow("rsa-4096", kms.RSA4096, kms.RSASSAPSSSHA256, bareRSA(4096)),
	signRow("p384", kms.ECCNISTP384, kms.ECDSASHA384, bareECDSA(elliptic.P384(), crypto.SHA384)),
	signRow("p521", kms.ECCNISTP521, kms.ECDSASHA512, bareECDSA(elliptic.P521(), crypto.SHA512)),
	signRow("ml-dsa-44", kms.MLDSA44, kms.MLDSASHAKE256, bareMLDSA(mldsa.MLDSA44())),
	signRow("ml-dsa-65", kms.MLDSA65, kms.MLDSASHAKE256, bareMLDSA(mldsa.MLDSA65())),
	signRow("ml-dsa-87", kms.MLDSA87, kms.MLDSASHAKE256, bareMLDSA(mldsa.MLDSA87())),
	signRow("secp256k1", kms.ECCSECGP256K1, kms.ECDSASHA256, bareSecp256k1),
	signRow("p256", kms.ECCNISTP256, kms.ECDSASHA256, bareECDSA(elliptic.P256(), crypto.SHA256)),
	signRow("ed25519", kms.ECCNISTEdwards25519, kms.Ed25519SHA512, bareEd25519),
}

// signRow returns the row for signing 32 bytes with a key of one spec.
func signRow(name string, spec kms.KeySpec, algorithm kms.SigningAlgorithm, library libraryMaker) row {
	return row{name: "sign-" + name, baseline: "minimal", request: sign(spec, algorithm), library: library}
}

// selectRows returns the rows that match one of the comma-separated patterns, together with their baselines. Unless
// release is 0, the baseline of each row is the same row in that release.
func selectRows(patterns string, release int) ([]row, error) {
	selected := map[string]bool{}
	for pattern := range strings.SplitSeq(patterns, ",") {
		found := false
		for _, r := range allRows {
			if matches, _ := path.Match(pattern, r.name); matches { // A malformed pattern matches nothing.
				found = true
				selected[r.name] = true
				selected[r.baseline] = selected[r.baseline] || release == 0
			}
		}
		if !found {
			return nil, fmt.Errorf("-rows: %q matches none of %s", pattern, strings.Join(names(allRows), ", "))
		}
	}

	rows := slices.DeleteFunc(slices.Clone(allRows), func(r row) bool { return !selected[r.name] })
	if release == 0 {
		return rows, nil
	}
	return besideRelease(rows, release)
}

// besideRelease pairs each of Lockstep's rows with the same row in an earlier release, and drops the others.
func besideRelease(rows []row, release int) (pairs []row, err error) {
	for _, now := range rows {
		if now.server == floor || now.server == tlsFloor || now.server == openBao {
			continue
		}
		then := row{name: fmt.Sprint(now.name, "@", release), server: now.server + earlier, request: now.request,
			oneClient: now.oneClient}
		now.baseline = then.name
		now.library = nil // Both releases make the call.
		pairs = append(pairs, then, now)
	}
	if pairs == nil {
		return nil, errors.New("-rows matches no row of Lockstep")
	}
	return pairs, nil
}

func names(rows []row) []string {
	all := make([]string, len(rows))
	for i, r := range rows {
		all[i] = r.name
	}
	return all
}
