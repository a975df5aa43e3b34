package catalog

import (
	"math"

	"github.com/lockstep-kms/lockstep/fsm/level"
)

// Notice is a weakness of an identity that only its logins show. A node remembers it until the identity's record
// changes or the node is sealed.
type Notice uint32

// The notices. Nodes exchange their values.
const (
	DroppedTags     Notice = 1 // A login to the role has dropped the session tags of a token.
	KeyGivenAsToken Notice = 2 // An AppRole login has returned one of the user's access keys as its token.
)

// Notice remembers a weakness of the identity on this node.
func (i *Identity) Notice(n Notice) { i.notice.Store(uint32(n)) }

// Notices returns what this node has noticed and still holds, by the ARN of the identity.
func Notices(v *View) map[string]Notice {
	v.ReadUnguarded("all identities")
	all := map[string]Notice{}
	v.tenants.Scan(func(account string, t *tenant) bool {
		for _, i := range pageOf(t.iam.identities, "", "", math.MaxInt) {
			n := Notice(i.notice.Load())
			if n == DroppedTags || (n == KeyGivenAsToken && !AccessKeyLoginsAreSessions(v, "approle", account)) {
				all[i.arn] = n
			}
		}
		return true
	})
	return all
}

// AccessKeyLoginsAreSessions reports whether an AppRole login with an access key of the account gets a session at a
// mount. Otherwise its token is the access key itself, as on the nodes of release 9 that the cluster may still have.
func AccessKeyLoginsAreSessions(v *View, mount, account string) bool {
	if mount != "approle" || v.Taken(level.AccessKeySessions) {
		return true
	}
	m, defined, err := v.AuthMount(mount)
	return err != nil || (defined && m.Account == account)
}
