package approval

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms/ceremony"
	"github.com/lockstep-kms/lockstep/service/catalog"
)

// DescribeSetting completes the sentence "Approvals are ..." for the body of an approvers' record, or nil for none.
func DescribeSetting(body []byte) string {
	const unreadable = "on (the approvers cannot be read)"
	if body == nil {
		return "off"
	}
	p, err := catalog.DecodeApprovers(body)
	if err != nil {
		return unreadable
	}
	var approvers []ceremony.Approver
	for _, name := range slices.Sorted(maps.Keys(p.Keys)) {
		approvers = append(approvers, ceremony.Approver{Name: name, PublicKey: p.Keys[name]})
	}
	_, terms, err := parseApprovers(approvers, p.Required)
	if err != nil {
		return unreadable
	}
	var keys []string
	for _, term := range terms[:len(approvers)] {
		keys = append(keys, term.Value)
	}
	return fmt.Sprintf("on (%d of: %s)", p.Required, strings.Join(keys, ", "))
}
