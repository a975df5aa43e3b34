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

// The ceremonies that take a threshold of key shares.
const (
	KindRekey          Kind = "rekey"
	KindRekeyFinish    Kind = "rekey-finish"
	KindRootAccessKey  Kind = "root-access-key"
	KindAutoUnsealAdd  Kind = "auto-unseal-add"
	KindResetKeyPolicy Kind = "reset-key-policy"
	KindRestore        Kind = "snapshot-restore"
	KindMerge          Kind = "snapshot-merge"
)

// TicketPrefix begins every ticket. No key share begins with it.
const TicketPrefix = "ticket:"

// The messages with which holders submit their key shares one by one.
type (
	// CollectRequest submits key shares for one ceremony. It has the parameters of that ceremony, and the shares count
	// only for a request with the same ones.
	CollectRequest struct {
		Ceremony  Kind                     `json:"ceremony"`
		KeyShares []redact.SensitiveString `json:"key_shares"`
		Preview   bool                     `json:"preview,omitempty"` // answer the terms, and do not count the shares

		// AgreedTerms are the terms that a preview returned. If they are given, the shares count only for these terms.
		AgreedTerms []Term `json:"agreed_terms,omitempty"`

		Shares     int      `json:"shares,omitempty"`      // of a rekey
		Threshold  int      `json:"threshold,omitempty"`   // of a rekey
		SharesOnly bool     `json:"shares_only,omitempty"` // of a rekey
		Recipients []string `json:"recipients,omitempty"`  // of a rekey

		KeyID  string `json:"key_id,omitempty"` // whose policy is reset; an alias name is the operator account's
		Region string `json:"region,omitempty"` // of that key; by default the first one that is served

		Proof      []byte   `json:"proof,omitempty"`       // of a backup: its manifest and the MAC
		SealConfig []byte   `json:"seal_config,omitempty"` // of a backup: the record that shares are checked against
		Drill      bool     `json:"drill,omitempty"`       // the shares count for a drill or a dry run only
		Keys       []string `json:"keys,omitempty"`        // that a merge names
		Secrets    []string `json:"secrets,omitempty"`     // that a merge names

		InitToken redact.SensitiveString `json:"init_token,omitempty"` // while the cluster has no keys
	}

	// Collection is the key shares that were submitted for one ceremony so far.
	Collection struct {
		ID        string     `json:"collection_id,omitempty"` // cancels it; shown to holders and in the rekey status
		Label     string     `json:"label,omitempty"`         // names it in the audit trail
		Ceremony  Kind       `json:"ceremony"`
		Terms     []Term     `json:"terms"`
		Threshold int        `json:"threshold"`
		Progress  int        `json:"progress"`
		Submitted []int      `json:"submitted"`            // the numbers of the shares
		Node      string     `json:"node,omitempty"`       // that holds them in memory
		ExpiresAt *time.Time `json:"expires_at,omitempty"` // nil before the first share
	}

	// Term is one thing that holders agree to.
	Term struct {
		Name  string `json:"name"`
		Value string `json:"value"`
	}

	// CollectAnswer says how far a collection is.
	CollectAnswer struct {
		Collection
		Warning string `json:"warning,omitempty"` // what a holder should know before agreeing

		// Ticket is set once a threshold is reached. As the only element of key_shares it stands for the shares, in
		// the request that has these terms, until that request succeeds.
		Ticket redact.SensitiveString `json:"ticket,omitempty"`
	}

	// CancelCollectRequest names the collection whose shares are to be wiped.
	CancelCollectRequest struct {
		ID string `json:"collection_id"`
	}
)

// Terms are a ceremony with all of its parameters. What holders are shown is what is compared, so nothing that is left
// out here is agreed to.
type Terms struct {
	Kind Kind
	List []Term
}

// Equal reports whether both are the same ceremony with the same parameters.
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

// RekeyTerms are those of a rekey. The order of the recipients, who are given by their names, does not matter.
func RekeyTerms(threshold, shares int, sharesOnly bool, recipients []string) Terms {
	list := newSet(threshold, shares, sharesOnly, recipients)
	if len(recipients) == 0 {
		list = append(list, Term{"recipient", "none: whoever submits the last share sees all new ones"})
	}
	return Terms{KindRekey, list}
}

// FinishTerms are those of finishing a rekey.
func FinishTerms(p *PendingRekey) Terms {
	set := newSet(p.Threshold, p.Shares, p.SharesOnly, p.Recipients)
	return Terms{KindRekeyFinish, append([]Term{{"rekey", p.RekeyID}}, set...)}
}

func newSet(threshold, shares int, sharesOnly bool, recipients []string) []Term {
	list := []Term{{"new shares", fmt.Sprintf("any %d of %d", threshold, shares)}, {"root key", "is replaced"}}
	if sharesOnly {
		list[1].Value = "stays"
	}
	for _, name := range slices.Sorted(slices.Values(recipients)) {
		list = append(list, Term{"recipient", name})
	}
	return list
}

// RootAccessKeyTerms are those of replacing the access keys of an account's root.
func RootAccessKeyTerms(account string) Terms {
	return Terms{KindRootAccessKey, []Term{
		{"account", account},
		{"old access keys", "of its root are deleted"},
		{"new access key", "goes to whoever submits the last share"},
	}}
}

// AutoUnsealTerms are those of letting a provider, as a node's setting auto_unseal names it, unseal the cluster.
func AutoUnsealTerms(provider string) Terms {
	return Terms{KindAutoUnsealAdd, []Term{{"provider", provider}}}
}

// ResetTerms are those of giving a key its default policy.
func ResetTerms(arn string) Terms {
	return Terms{KindResetKeyPolicy, []Term{{"key", arn}, {"new policy", "the default one of its account"}}}
}
