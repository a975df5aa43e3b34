package vault

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestApplicationsGoOnWhileCutOff(t *testing.T) {
	l := newLogins(t)
	issuer := l.issuer(l.caller)
	l.webRole(kms.CreateRoleRequest{Name: "app"}, issuer)
	l.send("POST", "sys/mounts/team/kv", `{"type":"kv-v2"}`).is(204)
	l.send("POST", "team/kv/data/db", `{"data":{"a":"b"}}`).is(200)
	l.transit("keys/k", "")
	ciphertext := l.transit("encrypt/k", `"plaintext":"aGk="`).text("data.ciphertext")
	user := l.user("app", "", "Decrypt")
	session := l.holding(l.login("jwt", "app", issuer))

	l.node.CutOffFor(90 * time.Minute)
	l.cluster.Advance(58 * time.Minute)
	session.get("auth/token/lookup-self").is(200)
	session.send("POST", "auth/token/renew-self", "").is(403, "log in again")
	l.cluster.Advance(2 * time.Minute)
	session.get("auth/token/lookup-self").is(403)

	appRole := l.holding(l.send("POST", "auth/apps/login",
		fmt.Sprintf(`{"role_id":%q,"secret_id":%q}`, user.AccessKeyID, user.Secret)))
	for _, c := range []caller{l.holding(l.login("jwt", "app", issuer)), appRole, l.child("{}")} {
		c.get("auth/token/lookup-self").is(200, `"ttl":1800`)
		c.send("POST", "auth/token/renew-self", "").is(200)
	}
	appRole.transit("decrypt/k", `"ciphertext":%q`, ciphertext).is(200, "aGk=")
	l.transit("datakey/plaintext/k", "").is(200)
	for _, path := range []string{"team/kv/data/db", "team/kv/metadata/db", "transit/keys/k", "sys/mounts",
		"sys/mounts/team/kv/tune", "sys/internal/ui/mounts/team/kv/db"} {
		l.get(path).is(200)
	}
	l.get("team/kv/data/other").is(503)
	l.login("jwt", "other", issuer).is(503)
}
