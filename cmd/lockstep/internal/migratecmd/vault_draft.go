package migratecmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/migratecmd/vaultdraft"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// remark says that the draft as a whole may differ from Vault. Without --draft or --verify, that is only a note.
func (r *vaultRun) remark(format string, args ...any) {
	if !r.checksAccess() {
		r.report.addNote(format, args...)
		return
	}
	r.report.Review = append(r.report.Review, fmt.Sprintf(format, args...))
}

func (o vaultOptions) checksAccess() bool { return o.draftFile != "" || o.verify }

// describeMounts tells the draft what decides on access to each mount besides the policies.
func (r *vaultRun) describeMounts(ctx context.Context) {
	for i := range r.report.Mounts {
		m := &r.report.Mounts[i]
		if m.Engine == vaultdraft.KVVersion1 {
			here, err := r.cluster.DescribeMount(ctx, &kms.MountRequest{Path: m.Path})
			m.IsVersion2Here = err == nil && here.EnabledAt != nil && here.KVVersion != 1
		}
		if m.IsVersion2Here && r.draftFile != "" {
			r.remark("The permissions for %s/ assume KV version 2, which the Lockstep mount uses. Create a new draft "+
				"if you change the version.",
				m.Path)
		}
		describe := r.findOtherSecrets
		if m.Engine == vaultdraft.Transit {
			describe = r.describeKeys
		}
		if err := describe(ctx, m); err != nil && r.checksAccess() {
			r.remark("Paths in %s/ may allow more in Lockstep, since its contents could not be compared: %s", m.Path,
				cli.OneLine(err))
		}
	}
}

// findOtherSecrets lists both sides again, since --only may have left the mount out. So it is done only for a draft.
func (r *vaultRun) findOtherSecrets(ctx context.Context, m *vaultdraft.Mount) error {
	if r.draftFile == "" {
		return nil
	}
	kv := r.newKVMigration(m.Path)
	kv.isVersion1 = m.Engine == vaultdraft.KVVersion1
	ours, err := kv.pathsHere(ctx, "")
	if err != nil || ours == nil {
		return err
	}
	theirs, _, err := kv.walk(ctx, "") // In a folder that cannot be listed, the secrets' sources decide.
	if err != nil {
		return err
	}
	slices.Sort(theirs)
	for _, path := range ours {
		if _, isInVault := slices.BinarySearch(theirs, path); isInVault {
			continue
		}
		s, err := r.cluster.DescribeSecret(ctx, &kms.SecretRequest{Name: kv.name(path)})
		if err != nil || s.Source == "" || !mayFollow(nil, s, r.source) {
			m.OtherSecrets = append(m.OtherSecrets, path)
		}
	}
	return nil
}

func (r *vaultRun) describeKeys(ctx context.Context, m *vaultdraft.Mount) error {
	s := r.server.at(m.Path)
	names, err := s.listNames(ctx, "keys")
	if err != nil {
		return err
	}
	m.Keys = map[string]string{}
	for _, name := range names {
		m.Keys[name] = ""
	}
	for _, k := range r.report.Keys {
		if k.Mount == m.Path {
			m.Keys[k.Name] = k.Type
		}
	}
	var config struct {
		NoUpsert bool `json:"disable_upsert"`
	}
	// An older Vault does not have the setting.
	if err := s.get(ctx, "config/keys", &config); err != nil && vaultStatus(err) != http.StatusNotFound {
		return err
	}
	m.NoUpsert = config.NoUpsert
	q := &kms.ListAliasesRequest{}
	next := func(a *kms.ListAliasesAnswer) string { return a.NextMarker }
	call := func() (*kms.ListAliasesAnswer, error) { return r.cluster.ListAliases(ctx, q) }
	for page, err := range listing.Pages(&q.Marker, next, call) {
		if err != nil {
			return err
		}
		for _, a := range page.Aliases {
			// Vault's door refuses the reserved names.
			mount, name := kms.SplitMountedAlias(a.AliasName)
			if mount == m.Path && kms.ValidateAliasName(a.AliasName) == nil {
				m.KeysHere = append(m.KeysHere, name)
			}
		}
	}
	return nil
}

// checkIdentities remarks on the policies that Vault adds to a token for its entity or groups. That takes a request for
// each of them, so it is done only for --draft and --verify.
func (r *vaultRun) checkIdentities(ctx context.Context) {
	if !r.checksAccess() {
		return
	}
	for _, kind := range []string{"group", "entity"} {
		s := r.server.at("identity/" + kind)
		ids, err := s.listNames(ctx, "id")
		for _, id := range ids {
			var one struct {
				Name     string
				Policies []string
				Disabled bool
			}
			if err = s.get(ctx, "id/"+url.PathEscape(id), &one); err != nil && !isAbsent(err) {
				break
			}
			if one.Disabled {
				r.remark("The %s %s is disabled in Vault, but its logins work in Lockstep.", kind, one.Name)
			} else if len(one.Policies) > 0 {
				r.remark("The policies of the %s %s (%s) do not affect its roles in Lockstep.", kind, one.Name,
					strings.Join(one.Policies, ", "))
			}
		}
		if err != nil && !isAbsent(err) {
			r.remark("identity/%s could not be read, and may have policies that restrict a role: %s", kind,
				cli.OneLine(err))
		}
	}
}

// printRemarks writes where the draft differs from Vault.
func (r *vaultReport) printRemarks(w io.Writer) {
	remarks := r.Remarks()
	if more := len(remarks) - vaultMaxListed; more > 0 {
		remarks = append(remarks[:vaultMaxListed], fmt.Sprintf("There are %d more in the draft and in the output of "+
			"-o json.", more))
	}
	printList(w, "Remarks on the draft", remarks)
}

// draftFailure returns an error if the draft that was written to a file has remarks.
func (r *vaultReport) draftFailure(file string) error {
	if n := len(r.Remarks()); n > 0 && file != "" {
		return fmt.Errorf("%s was written, but differs from Vault: check the %s marked REVIEW in that file", file,
			text.Count(n, "line"))
	}
	return nil
}
