package catalog

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

// ForeignARNs finds stored policies whose ARNs have another partition than the node. Such an ARN matches nothing, so a
// Deny with it has no effect.
type ForeignARNs struct {
	Own   string // the node's partition
	Other string // one of the other partitions; "" if there is none
}

// ownServices leaves out ARNs that can only be values, such as a bucket in an encryption context.
var ownServices = []string{"iam", "sts", "kms", "kv", "kmip", "vault", "rolesanywhere"}

func (f *ForeignARNs) search(texts ...string) {
	for _, rest := range texts {
		for found := true; found && f.Other == ""; {
			_, rest, found = strings.Cut(rest, "arn:")
			partition, after, _ := strings.Cut(rest, ":")
			service, _, _ := strings.Cut(after, ":")
			isName := strings.Trim(partition, "abcdefghijklmnopqrstuvwxyz-") == "" && len(partition) <= 32
			if partition != f.Own && isName && slices.Contains(ownServices, service) {
				f.Other = strings.Clone(partition)
			}
		}
	}
}

// Search looks at the body of a record of any kind.
func (f *ForeignARNs) Search(body any) {
	switch r := body.(type) {
	case *kms.Policy:
		f.search(r.Document)
	case *kms.ManagedPolicy:
		f.search(r.Document())
	case *kms.Identity:
		f.search(r.Trust, r.Boundary)
		f.search(r.Attached...)
		for _, document := range r.Inline {
			f.search(document)
		}
	}
}

// ForeignARNs searches all policies.
func (v *View) ForeignARNs() ForeignARNs {
	v.ReadUnguarded("all policies")
	f := ForeignARNs{Own: v.Partition()}
	v.tenants.Scan(func(account string, t *tenant) bool {
		for _, i := range pageOf(t.iam.identities, "", "", math.MaxInt) {
			f.Search(&i.Identity)
		}
		for _, p := range v.ManagedPolicies(account, "", math.MaxInt) {
			f.Search(&p.ManagedPolicy)
		}
		for _, r := range t.regions {
			r.keys.Scan(func(k keyItem) bool {
				if p := k.packed.policy; p != nil && p.Document != nil {
					f.search(p.Document.Text)
				}
				return f.Other == ""
			})
		}
		return f.Other == ""
	})
	return f
}

// Warning describes the finding and its remedy. It is empty if there is none.
func (f ForeignARNs) Warning() string {
	if f.Other == "" {
		return ""
	}
	return fmt.Sprintf("Warning: policies have ARNs of the partition %q, but the nodes have %q, so those statements "+
		"have no effect, even a Deny. Unless those policies are mistaken, stop all nodes, set 'partition: %[1]s' "+
		"on each, and start them again.", f.Other, f.Own)
}
