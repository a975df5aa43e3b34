package vaultdraft

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/internal/text"
)

// Policy is the equivalent of one of Vault's policies.
type Policy struct {
	Name     string      `json:"name"`
	Document *Document   `json:"draft,omitempty"`           // nil if it allows and denies nothing
	More     []*Document `json:"draft_continued,omitempty"` // what does not fit into one managed policy
	Review   []string    `json:"review,omitempty"`          // where the draft differs from the original

	source string
	rules  []rule
	err    error // why the policy could not be read
}

// Document is a policy in the cluster's language.
type Document struct {
	Version   string
	Statement []Statement
}

// Statement is a statement of a Document.
type Statement struct {
	Effect    string
	Principal map[string]string `json:",omitempty"`
	Action    []string
	Resource  []string                       `json:",omitempty"`
	Condition map[string]map[string][]string `json:",omitempty"`
}

func newDocument(statements []Statement) *Document { return &Document{"2012-10-17", statements} }

func review(list *[]string, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
}

// AddPolicy adds a policy in Vault's language.
func (d *Draft) AddPolicy(name, source string) {
	rules, err := parseRules(source)
	d.Policies = append(d.Policies, Policy{Name: name, source: source, rules: rules, err: err})
}

// AddUnreadablePolicy adds a policy that Vault did not hand out. It may narrow the others, so its roles get no rights.
func (d *Draft) AddUnreadablePolicy(name string, err error) {
	d.Policies = append(d.Policies, Policy{Name: name, err: err})
}

// maxRules bounds the paths of one token. The documents of an identity have room for fewer.
const maxRules = 4000

// drafter translates rules for the mounts of a Draft.
type drafter struct {
	*Draft
	areas []area
	tags  map[string]string // the session tags of the probes
	// hasDenials says that the result of denials is in the same document, so that no Allow needs to except them.
	hasDenials bool
}

// translate returns the documents for a token with some blocks of policies, and the remarks of their check. If
// the blocks are all that the token has, there is no other policy for their denials to limit.
func (d *Draft) translate(blocks []rule, claimTags map[string]string, areAll bool) (
	documents []*Document, remarks []string) {
	rules, found, t := combine(blocks), newDifferences(), drafter{Draft: d, areas: d.areas()}
	if len(rules) > maxRules {
		return nil, []string{fmt.Sprintf("The draft grants no permissions, because the policy has more than %d paths.",
			maxRules)}
	}
	for _, r := range rules {
		t.checkRule(r, found)
	}
	statements := t.statements(rules)
	if !areAll {
		statements = append(statements, t.fittingDenials(rules, found)...)
	}
	for _, a := range t.areas {
		own := slices.DeleteFunc(slices.Clone(rules), func(r rule) bool { return !r.pattern.overlaps(a.whole) })
		if len(own) > 0 {
			a.checkOtherKeys(own, found)
			a.checkOtherSecrets(own, found)
			a.checkBoundRules(own, found)
			statements = append(statements, a.fenceCopies(own, found)...)
		}
	}
	documents = pack(statements)
	for _, t.tags = range sampleTags(rules, claimTags) {
		if !t.check(fillTemplates(rules, t.tags), documents, found) {
			return nil, found.remarks()
		}
	}
	return documents, found.remarks()
}

// partName returns the name of one of the managed policies that make up a draft.
func partName(name string, i int) string {
	if i == 0 {
		return policyName(name)
	}
	return fmt.Sprintf("%s@%d", policyName(name), i+1)
}

// PolicyARNs returns the ARNs of the managed policies that make up the draft of a policy.
func (d *Draft) PolicyARNs(p Policy) (arns []string) {
	for i := range 1 + len(p.More) {
		arns = append(arns, d.arn("iam", "", "policy/"+partName(p.Name, i)))
	}
	return arns
}

func (d *Draft) writePolicy(s *script, p *Policy) {
	var documents []*Document
	rules, claimTags := d.bind(d.firstRoleWith(p), p.rules)
	documents, p.Review = d.translate(rules, claimTags, false)
	if p.err != nil {
		review(&p.Review, "The policy cannot be read: %v.", p.err)
	}
	s.section("Policy "+p.Name, p.Review)
	if documents != nil {
		p.Document, p.More = documents[0], documents[1:]
	}
	if len(claimTags) > 0 {
		s.comment("It is for roles with" + claimTagFlags(claimTags))
	}
	if len(p.More) > 0 {
		s.comment("The policy has several parts. Attach all of them, in this order.")
	}
	for i, document := range documents {
		s.printf("lockstep policy create %s - <<'END' || failed=1\n%s", partName(p.Name, i), hereDocument(document))
	}
}

// firstRoleWith returns a role whose claims can fill the templates of a policy, or an empty role.
func (d *Draft) firstRoleWith(p *Policy) *Role {
	for _, m := range d.Methods {
		for _, r := range m.Roles {
			if slices.Contains(slices.Concat(r.Config.Policies, r.Config.OldPolicies), p.Name) &&
				strings.Contains(p.source, aliasTemplates+m.Accessor+".") {
				return &Role{Config: r.Config, method: m}
			}
		}
	}
	return &Role{}
}

// roleDocuments returns the draft of all policies of a role together.
func (d *Draft) roleDocuments(r *Role) []*Document {
	names := r.Policies
	if !r.Config.NoDefault {
		names = union(names, []string{"default"})
	}
	var blocks []rule
	for _, name := range names {
		i := slices.IndexFunc(d.Policies,
			func(p Policy) bool { return strings.EqualFold(p.Name, strings.TrimSpace(name)) })
		switch {
		case i < 0 && name != "default":
			review(&r.Review, "Its policy %s was not found.", name)
		case i < 0:
		case d.Policies[i].err != nil:
			review(&r.Review, "The role gets no permissions, because its policy %s cannot be read and may "+
				"restrict the others.", name)
			return nil
		default:
			blocks = append(blocks, d.Policies[i].rules...)
		}
	}
	blocks, r.ClaimTags = d.bind(r, blocks)
	r.reviewClaimTags()
	documents, remarks := d.translate(blocks, r.ClaimTags, true)
	for _, remark := range remarks {
		review(&r.Review, "%s", remark)
	}
	return documents
}

// grantCommands returns the commands that give a user or role its rights, to be joined by &&. A policy is attached only
// if the script has made it, since an older one of that name could allow more.
func (d *Draft) grantCommands(r *Role, kind, name string) (commands []string) {
	r.documents = d.roleDocuments(r)
	for i, document := range r.documents {
		part := partName(kind+"="+name, i)
		commands = append(commands, fmt.Sprintf("  lockstep policy create %s - <<'END' &&\n%s"+
			"  lockstep %s policy attach %s %s", part, hereDocument(document), kind, name,
			text.ShellWord(d.arn("iam", "", "policy/"+part))))
	}
	if commands == nil {
		return []string{"  :"}
	}
	return commands
}
