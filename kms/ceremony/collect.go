package ceremony

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/kms/redact"
)

// Kind names a ceremony for which key shares can be collected.
type Kind string

// The ceremonies that require a threshold of key shares.
const (
	KindRekey          Kind = "rekey"
	KindRekeyFinish    Kind = "rekey-finish"
	KindRootAccessKey  Kind = "root-access-key"
	KindAutoUnsealAdd  Kind = "auto-unseal-add"
	KindResetKeyPolicy Kind = "reset-key-policy"
	KindRestore        Kind = "snapshot-restore"
	KindMerge          Kind = "snapshot-merge"
	KindFailover       Kind = "site-failover"
	KindRejoin         Kind = "site-rejoin"

	KindEnableApprovals  Kind = "approval-enable"
	KindDisableApprovals Kind = "approval-disable"
)

// TicketPrefix begins every ticket. A ticket is a token that stands in for a threshold of key shares that a node has
// collected. No key share has this prefix.
const TicketPrefix = "ticket:"

// The messages with which holders submit their key shares one by one.
type (
	// CollectRequest submits key shares for one ceremony. It includes the ceremony's parameters, and the shares are
	// valid only for a request with the same parameters.
	CollectRequest struct {
		Ceremony  Kind                     `json:"ceremony"`
		KeyShares []redact.SensitiveString `json:"key_shares"`
		// whether to return only the terms (the parameters that the holders agree to), and not count the submitted
		// shares
		Preview bool `json:"preview,omitempty"`

		// AgreedTerms are the ceremony's parameters as a preview returned them. If they are given, the shares count
		// only if the parameters are still the same.
		AgreedTerms []Term `json:"agreed_terms,omitempty"`

		Shares     int      `json:"shares,omitempty"`      // the number of new key shares, for a rekey
		Threshold  int      `json:"threshold,omitempty"`   // the number of new key shares needed to unseal, for a rekey
		SharesOnly bool     `json:"shares_only,omitempty"` // whether a rekey keeps the root key and the keyring
		Recipients []string `json:"recipients,omitempty"`  // the public keys of the new shares' holders, for a rekey

		// whether finishing a rekey discards the old keyring
		DiscardOldKeyring bool `json:"discard_old_keyring,omitempty"`

		// KeyID is the key whose policy is to be reset. An alias name is looked up in the operator account.
		KeyID string `json:"key_id,omitempty"`
		// Region is the region of the key whose policy is to be reset. The default is the first region that the cluster
		// serves.
		Region string `json:"region,omitempty"`

		Site   string   `json:"site,omitempty"`    // the site that takes over or rejoins
		GiveUp []string `json:"give_up,omitempty"` // the nodes whose changes a rejoin gives up

		Proof []byte `json:"proof,omitempty"` // the backup's manifest and its MAC, for a restore or merge
		// the backup's seal configuration, against which the shares are checked
		SealConfig []byte `json:"seal_config,omitempty"`
		// whether the shares are valid only for a trial run of a restore, merge, failover or rejoin
		Drill   bool     `json:"drill,omitempty"`
		Keys    []string `json:"keys,omitempty"`    // the keys to which a merge is limited
		Secrets []string `json:"secrets,omitempty"` // the secrets to which a merge is limited
		// whether a merge repeats the backup's revocations
		RepeatRevocations bool `json:"repeat_revocations,omitempty"`

		// the node's init token, needed while the cluster is not initialized
		InitToken redact.SensitiveString `json:"init_token,omitempty"`

		Approvers []Approver `json:"approvers,omitempty"` // the approvers, for enabling approvals
		Required  int        `json:"required,omitempty"`  // the number of approvers who must sign
		Account   string     `json:"account,omitempty"`   // the account of a new root access key
	}

	// Collection is the set of key shares submitted so far for one ceremony.
	Collection struct {
		// ID is the identifier needed to cancel the collection. It is shown to share holders and in the rekey status.
		ID        string     `json:"collection_id,omitempty"`
		Label     string     `json:"label,omitempty"` // the name of the collection in the audit log
		Ceremony  Kind       `json:"ceremony"`
		Terms     []Term     `json:"terms"`
		Threshold int        `json:"threshold"`
		Progress  int        `json:"progress"`
		Submitted []int      `json:"submitted"`            // the numbers of the shares submitted so far
		Node      string     `json:"node,omitempty"`       // the node that holds the submitted shares in memory
		ExpiresAt *time.Time `json:"expires_at,omitempty"` // when the collection expires; absent before the first share
	}

	// Term is one parameter of a ceremony that the share holders agree to.
	Term struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}

	// CollectAnswer reports the progress of a collection of key shares.
	CollectAnswer struct {
		Collection
		Warning string `json:"warning,omitempty"` // a warning that share holders should read before they agree

		// Ticket is a substitute for the collected shares. It is set once the threshold is reached. To run the
		// ceremony, send a request with the same parameters and with the ticket as the only element of key_shares. The
		// ticket stays valid until that request succeeds.
		Ticket redact.SensitiveString `json:"ticket,omitempty"`
	}

	// CancelCollectRequest names the collection whose shares are to be wiped.
	CancelCollectRequest struct {
		ID string `json:"collection_id"`
	}
)

// Terms describes a ceremony and all of its parameters. The list is shown to the share holders, and later compared with
// the final request. The holders' agreement therefore covers only the parameters listed here.
type Terms struct {
	Kind Kind
	List []Term
}

// Equal reports whether t and other describe the same ceremony with the same parameters.
func (t Terms) Equal(other Terms) bool {
	return t.Kind == other.Kind && slices.Equal(t.List, other.List)
}

// Lines returns the parameters as text.
func (t Terms) Lines() []string {
	lines := make([]string, len(t.List))
	for i, term := range t.List {
		lines[i] = term.Name + ": " + term.Value
	}
	return lines
}

// String returns the parameters in one line.
func (t Terms) String() string { return strings.Join(t.Lines(), "; ") }

// RekeyTerms returns the parameters that share holders agree to for a rekey. The recipients are given by name, in any
// order.
func RekeyTerms(threshold, shares int, sharesOnly bool, recipients []string) Terms {
	list := shareSetTerms(threshold, shares, sharesOnly, recipients)
	if len(recipients) == 0 {
		list = append(list, Term{"recipient", "none: whoever submits the last share sees all new ones"})
	}
	return Terms{KindRekey, list}
}

// FinishTerms returns the parameters that share holders agree to for finishing a pending rekey.
func FinishTerms(p *PendingRekey) Terms {
	set := shareSetTerms(p.Threshold, p.Shares, p.SharesOnly, p.Recipients)
	return Terms{KindRekeyFinish, append([]Term{{"rekey", p.RekeyID}}, set...)}
}

// DiscardTerms is like FinishTerms, for a rekey that also discards the old keyring.
func DiscardTerms(p *PendingRekey) Terms {
	t := FinishTerms(p)
	t.List = append(t.List, Term{"old keyring", "is discarded: all sessions and tokens end"})
	return t
}

func shareSetTerms(threshold, shares int, sharesOnly bool, recipients []string) []Term {
	list := []Term{{"new shares", fmt.Sprintf("any %d of %d", threshold, shares)}, {"root key", "is replaced"}}
	if sharesOnly {
		list[1].Value = "stays"
	}
	for _, name := range slices.Sorted(slices.Values(recipients)) {
		list = append(list, Term{"recipient", name})
	}
	return list
}

// RootAccessKeyTerms returns the parameters that share holders agree to for replacing the access keys of an account's
// root user.
func RootAccessKeyTerms(account string) Terms {
	return Terms{KindRootAccessKey, []Term{
		{"account", account},
		{"old access keys", "of its root are deleted"},
		{"new access key", "goes to whoever submits the last share"},
	}}
}

// AutoUnsealTerms returns the parameters that share holders agree to for letting an auto-unseal provider unseal the
// cluster. The provider is named as in a node's auto_unseal setting.
func AutoUnsealTerms(provider string) Terms {
	return Terms{KindAutoUnsealAdd, []Term{{"provider", provider}}}
}

// ResetTerms returns the parameters that share holders agree to for resetting a key's policy to the default.
func ResetTerms(arn string) Terms {
	return Terms{KindResetKeyPolicy, []Term{{"key", arn}, {"new policy", "the default one of its account"}}}
}
