package integration

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// level4 adds the data that only a cluster of level 4 stores, except for what needs a failover, a restore or Vault.
func (w *world) level4() {
	w.do("operator", "PUT /v1/sys/settings/require_mounts", `{"value":"false"}`)
	w.ask("operator", "GET /v1/sys/settings/require_mounts", "")

	w.do("root", "POST /v1/mounts", `{"path":"plain","type":"kv","kv_version":1}`)
	w.do("root at the Vault door", "POST /v1/plain/db", `{"is":"unversioned"}`)
	w.ask("root at the Vault door", "GET /v1/plain/db", "")
	w.do("root", "POST /v1/secrets/plain%2Fdb/delete-versions", `{}`)
	w.do("root", "POST /v1/secrets/plain%2Fdb/undelete-versions", `{}`)

	w.user("auditor", "")
	w.do("root", "POST /v1/users/auditor/attach-user-policy", `{"policy_arn":%s}`,
		"arn:aws:iam::aws:policy/LockstepAuditor")
	w.ask("auditor", "GET /v1/keys/alias%2Fapp", "")

	w.appRole()
	w.kmipObjects()
	w.askAnew("users", "roles", "policies", "secrets", "mounts", "mounts/plain", "secrets/plain%2Fdb", "roles/job",
		"users/auditor/list-attached-user-policies")
}

// appRole creates a role with a secret id, and logs in for a renewable token, which the cluster stores.
func (w *world) appRole() {
	// The mount's name is the same in every world, because it becomes part of a field name in audit records.
	w.do("operator", "PUT /v1/sys/auth-mounts/jobs", `{"account_id":%s}`, w.account)
	const list = "GET /v1/sys/auth-mounts"
	w.Questions = slices.DeleteFunc(w.Questions, func(q question) bool { return q.Call == list })
	w.ask("operator", list, "")
	w.do("root", "POST /v1/roles", `{"name":"job","assume_role_policy_document":%s}`,
		trusting("sts:AssumeRoleWithWebIdentity", `{"Federated":"auth/jobs"}`))
	w.do("root", "PUT /v1/roles/job", `{"role_id":"job-id","token_ttl":3600,"token_periodic":true}`)
	secret := w.do("root", "POST /v1/roles/job/secret-ids", `{"metadata":{"of":"the job"}}`).at("secret_id")
	w.ask("root", "GET /v1/roles/job/secret-ids", "")
	w.Callers["a job"] = caller{Vault: true}
	login := w.do("a job", "POST /v1/auth/jobs/login", `{"role_id":"job-id","secret_id":%s}`, secret)
	w.Callers["a stored token"] = bearer(login.at("auth.client_token"))
	w.ask("a stored token", "GET /v1/caller-identity", "")
}

// kmipObjects creates a KMIP client with a live and a destroyed key.
func (w *world) kmipObjects() {
	cert := servicetest.KMIPCertificate(w.account, "database", time.Now().AddDate(1, 0, 0))
	public := servicetest.CertificatePEM(cert)
	der, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	check(w.t, err)
	private := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	w.Callers["database"] = caller{Certificate: public + string(private)}
	w.do("root", "POST /v1/kmip/clients", `{"name":"database","scope":"db","certificate":%s}`, public)

	attribute := func(name string, v ttlv.Item) ttlv.Item {
		return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), v)
	}
	const create, get, destroy = 0x01, 0x0A, 0x14
	aes256 := kmipRequest(create, ttlv.ObjectType.Enum(2), ttlv.TemplateAttribute.Of(
		attribute("Cryptographic Algorithm", ttlv.AttributeValue.Enum(3)),
		attribute("Cryptographic Length", ttlv.AttributeValue.Int(256)),
		attribute("Cryptographic Usage Mask", ttlv.AttributeValue.Int(12))))
	for _, destroyed := range []bool{false, true} {
		id := ttlv.UniqueIdentifier.Text(w.do("database", "KMIP Create", "%s", aes256).at("id"))
		if destroyed {
			w.do("database", "KMIP Destroy", "%s", kmipRequest(destroy, id)).at("id")
		}
		w.ask("database", "KMIP Get", "%s", kmipRequest(get, id))
	}
}

// kmipRequest encodes a KMIP 1.2 message with one operation.
func kmipRequest(operation uint32, payload ...ttlv.Item) []byte {
	version := ttlv.ProtocolVersion.Of(ttlv.ProtocolVersionMajor.Int(1), ttlv.ProtocolVersionMinor.Int(2))
	return ttlv.RequestMessage.Of(ttlv.RequestHeader.Of(version, ttlv.BatchCount.Int(1)),
		ttlv.BatchItem.Of(ttlv.Operation.Enum(operation), ttlv.RequestPayload.Of(payload...))).Encode()
}

// sendKMIP sends a question whose body is a KMIP message. It returns the id and key in the response, or the failure.
func (s *transcript) sendKMIP(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, q *question) any {
	t.Helper()
	var request []byte
	check(t, json.Unmarshal(q.Body, &request))
	conn := s.dialKMIP(t, c, n, q.As)
	defer conn.Close()
	result := exchangeKMIP(t, conn, request)
	if result.Find(ttlv.ResultStatus).Number != 0 {
		return map[string]any{"failed": true, "message": string(result.Find(ttlv.ResultMessage).Bytes)}
	}
	payload := result.Find(ttlv.ResponsePayload)
	key := payload.Find(ttlv.SymmetricKey, ttlv.KeyBlock, ttlv.KeyValue, ttlv.KeyMaterial).Bytes
	return map[string]any{"id": string(payload.Find(ttlv.UniqueIdentifier).Bytes), "key": hex.EncodeToString(key)}
}

func (s *transcript) dialKMIP(t *testing.T, c *testcluster.Cluster, n *testcluster.Node, as string) *tls.Conn {
	t.Helper()
	conn, err := tls.Dial("tcp", n.Config.KMIPListen, s.client(t, c, as).Transport.(*http.Transport).TLSClientConfig)
	check(t, err)
	return conn
}

// exchangeKMIP sends a message, and returns the first batch item of the response.
func exchangeKMIP(t *testing.T, conn *tls.Conn, request []byte) ttlv.Item {
	t.Helper()
	check(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err := conn.Write(request)
	check(t, err)
	var header [ttlv.HeaderSize]byte
	_, err = io.ReadFull(conn, header[:])
	check(t, err)
	_, _, length := ttlv.Header(header)
	raw, err := io.ReadAll(io.LimitReader(conn, length))
	check(t, err)
	items, err := ttlv.Decode(raw)
	check(t, err)
	return ttlv.ResponseMessage.Of(items...).Find(ttlv.BatchItem)
}
