package kmipcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/internal/secret"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
)

// migration copies objects as a client of both servers, so it checks them with the product's own permissions.
type migration struct{ from, to peer }

// migrated is the outcome for one object.
type migrated struct {
	ID       string   `json:"id"`
	Name     string   `json:"name,omitempty"`
	Result   string   `json:"result"` // copied, present, destroyed, incomplete or failed
	Problems []string `json:"problems,omitempty"`
}

// Migrate returns the 'lockstep migrate kmip' command.
func Migrate(a *cli.App) *cobra.Command {
	m := &migration{}
	cmd := &cobra.Command{Use: "kmip [ID...]", Short: "Copy objects from another KMIP server, with their IDs",
		Long: `Copies objects from another KMIP server to Lockstep. The command reads the
objects that one client can access on that server, and stores them in the scope
(the set of objects) of a Lockstep KMIP client. The objects keep their IDs,
attributes and states. Each copy is read back to verify it. If you specify IDs,
only those objects are copied. The other server is not changed.

The --from-client and --to-client folders must each contain ca.pem, cert.pem and
key.pem. No other credentials are used. You can repeat the command. It exits
with status 1 if anything was not copied.`,
		Example: "  lockstep migrate kmip --from old.example.com --from-client old \\\n" +
			"    --to kms.example.com --to-client orders-db",
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, ids []string) error { return m.run(cmd.Context(), a, ids) }}
	cmd.Flags().StringVar(&m.from.addr, "from", "", "the other server, as HOST[:PORT]")
	cmd.Flags().StringVar(&m.from.dir, "from-client", "", "folder with the client's TLS files for the other server")
	cmd.Flags().StringVar(&m.to.addr, "to", "", "a node's KMIP address, as HOST[:PORT]")
	cmd.Flags().StringVar(&m.to.dir, "to-client", "", "folder created by 'lockstep kmip client create'")
	for _, flag := range []string{"from", "from-client", "to", "to-client"} {
		_ = cmd.MarkFlagRequired(flag) // The flag exists.
	}
	return cli.Calls(cmd, kms.OpRegisterObject.Name, kms.OpSetObjectAttribute.Name, kms.OpGetObject.Name)
}

func (m *migration) run(ctx context.Context, a *cli.App, ids []string) (err error) {
	if err := a.CheckOutput(); err != nil {
		return err
	}
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	for _, p := range []*peer{&m.from, &m.to} {
		if err := p.connect(ctx); err != nil {
			return err
		}
	}
	const opQuery, queryServer = 0x18, 3
	server, err := m.to.call(opQuery, ttlv.QueryFunction.Enum(queryServer))
	if err != nil || string(server.Find(ttlv.VendorIdentification).Bytes) != "Lockstep" {
		return cmp.Or(err, fmt.Errorf("--to must be a Lockstep node, but %s is not", m.to.addr))
	}
	if len(ids) == 0 {
		if ids, err = m.from.locate(); len(ids) == 0 {
			return fmt.Errorf("%w: check --from-client, or specify the IDs as arguments",
				cmp.Or(err, errors.New("the other server lists no objects for this client")))
		}
	}
	var all []migrated
	left := len(ids)
	for _, id := range ids {
		o := migrated{ID: id}
		if err := m.copy(&o); err != nil {
			o.Result = "failed"
			o.Problems = append(o.Problems, err.Error())
		} else if len(o.Problems) > 0 {
			o.Result = "incomplete"
		} else {
			left--
		}
		if all = append(all, o); m.from.broken != nil || m.to.broken != nil {
			break
		}
	}
	if err := a.Print(map[string]any{"objects": all}, func(w io.Writer) { printMigrated(w, all) }); err != nil {
		return err
	}
	if left > 0 {
		return fmt.Errorf("%d of %s could not be copied completely: keep the other server", left,
			text.Count(len(ids), "object"))
	}
	return nil
}

func printMigrated(w io.Writer, all []migrated) {
	cli.Row(w, "ID", "NAME", "RESULT")
	for _, o := range all {
		cli.Row(w, o.ID, o.Name, o.Result)
	}
	for _, o := range all {
		for _, problem := range o.Problems {
			fmt.Fprintf(w, "\n%s\n", strings.Join(cli.Wrap(cli.Cell("Object "+o.ID+": "+problem), 79), "\n"))
		}
	}
}

func nameOf(attribute ttlv.Item) string { return string(attribute.Find(ttlv.AttributeName).Bytes) }

// valueOf returns the first value of an attribute in a response to GetAttributes.
func valueOf(all ttlv.Item, name string) ttlv.Item {
	for _, a := range all.Items {
		if nameOf(a) == name {
			return a.Find(ttlv.AttributeValue)
		}
	}
	return ttlv.Item{}
}

func attribute(name string, value ttlv.Item) ttlv.Item {
	return ttlv.Attribute.Of(ttlv.AttributeName.Text(name), value).If(value.Present())
}

func stateOf(all ttlv.Item) kms.ObjectState { return kms.ObjectState(valueOf(all, "State").Number) }

// objectOf returns the object in a response to Get, and its value if that is a plain string of bytes.
func objectOf(got ttlv.Item) (ttlv.Item, []byte) {
	for _, o := range got.Items {
		switch o.Tag {
		case ttlv.OpaqueObject:
			return o, o.Find(ttlv.OpaqueDataValue).Bytes
		case ttlv.SymmetricKey, ttlv.SecretData:
			return o, o.Find(ttlv.KeyBlock, ttlv.KeyValue, ttlv.KeyMaterial).Bytes
		}
	}
	return ttlv.Item{}, nil
}

func (m *migration) copy(o *migrated) error {
	defer m.from.wipe()
	defer m.to.wipe()
	id := ttlv.UniqueIdentifier.Text(o.ID)
	theirs, err := m.from.call(opGetAttributes, id)
	if err != nil {
		return err
	}
	o.Name = string(valueOf(theirs, "Name").Find(ttlv.NameValue).Bytes)
	const destroyedCompromised = kms.ObjectDestroyed + 1
	if state := stateOf(theirs); state == kms.ObjectDestroyed || state == destroyedCompromised {
		o.Result = "destroyed"
		if ours, err := m.to.call(opGetAttributes, id); err == nil && stateOf(ours) < kms.ObjectDestroyed {
			o.Problems = append(o.Problems, "the object is destroyed at the other server, but an earlier copy "+
				"exists in Lockstep")
		}
		return m.to.broken
	}
	if err := m.copyValue(o, id, theirs); err != nil {
		return err
	}
	if err := m.copyAttributes(o, id, theirs); err != nil {
		return err
	}
	return m.copyState(o, id, theirs)
}

func (m *migration) copyValue(o *migrated, id, theirs ttlv.Item) error {
	got, err := m.from.call(opGet, id)
	if err != nil {
		return err
	}
	object, value := objectOf(got)
	if len(value) == 0 {
		return errors.New("only symmetric keys, secret data and opaque objects can be migrated, in the format " +
			"Raw or Opaque")
	}
	o.Result = "present"
	here, err := m.to.call(opGet, id)
	if err != nil { // Whatever the reason was, Register replaces nothing.
		o.Result = "copied"
		template := ttlv.TemplateAttribute.Of(attribute("Unique Identifier", ttlv.AttributeValue.Text(o.ID)))
		for _, fixed := range []string{"Cryptographic Algorithm", "Cryptographic Length", "Original Creation Date"} {
			template.Items = append(template.Items, attribute(fixed, valueOf(theirs, fixed)))
		}
		if _, err := m.to.call(opRegister, got.Find(ttlv.ObjectType), template, object); err != nil {
			return err
		}
		here, err = m.to.call(opGet, id)
	}
	if _, ours := objectOf(here); err == nil && !secret.Equal(ours, value) {
		return errors.New("a Lockstep object with this ID has a different value: use a separate scope for each " +
			"source server")
	}
	return err
}

// serverSet lists the attributes that each server maintains for itself, as it does those that begin with y-.
var serverSet = []string{"State", "Digest", "Initial Date", "Last Change Date", "Lease Time", "Fresh", "Link",
	"Compromise Date", "Compromise Occurrence Date", "Revocation Reason", "Random Number Generator",
	"Key Value Present", "Sensitive", "Always Sensitive", "Extractable", "Never Extractable"}

func (m *migration) copyAttributes(o *migrated, id, theirs ttlv.Item) error {
	ours, err := m.to.call(opGetAttributes, id)
	if err != nil {
		return err
	}
	for _, a := range theirs.Items {
		name, value := nameOf(a), a.Find(ttlv.AttributeValue)
		same := func(b ttlv.Item) bool {
			return nameOf(b) == name && bytes.Equal(b.Find(ttlv.AttributeValue).Encode(), value.Encode())
		}
		if slices.Contains(serverSet, name) || strings.HasPrefix(name, "y-") || slices.ContainsFunc(ours.Items, same) ||
			name == "Name" && len(value.Find(ttlv.NameValue).Bytes) == 0 {
			continue
		}
		if _, err := m.to.call(opAddAttribute, id, attribute(name, value)); err != nil {
			o.Problems = append(o.Problems, fmt.Sprintf("the attribute %.64q was not copied: %v", name, err))
		}
	}
	return nil
}

// copyState follows copyAttributes, whose dates may already have changed the state.
func (m *migration) copyState(o *migrated, id, theirs ttlv.Item) error {
	const unspecified, keyCompromise = 1, 2
	ours, err := m.to.call(opGetAttributes, id)
	switch want, has := stateOf(theirs), stateOf(ours); {
	case err != nil, want == has, want == 0: // An opaque object need not have a state.
	case want > kms.ObjectCompromised:
		o.Problems = append(o.Problems, fmt.Sprintf("the object is %s in Lockstep, because its state %#x is "+
			"vendor-specific", has,
			uint32(want)))
	case want < has:
		o.Problems = append(o.Problems, fmt.Sprintf("the object is %s in Lockstep, and %s at the other server",
			has, want))
	case want == kms.ObjectActive:
		_, err = m.to.call(opActivate, id)
	case want == kms.ObjectDeactivated:
		_, err = m.to.call(opRevoke, id, ttlv.RevocationReason.Of(ttlv.RevocationReasonCode.Enum(unspecified)))
	default:
		_, err = m.to.call(opRevoke, id, ttlv.RevocationReason.Of(ttlv.RevocationReasonCode.Enum(keyCompromise)))
	}
	return err
}
