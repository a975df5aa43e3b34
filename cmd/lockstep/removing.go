package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// explainRemovals ends the help of each command below parent with its note from removals, if it has one.
func explainRemovals(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		name := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
		for _, removal := range removals {
			if slices.Contains(removal.commands, name) {
				cli.Removes(cmd)
				cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\n" + strings.ReplaceAll(removal.note, "`", "'")
			}
		}
		explainRemovals(cmd)
	}
}

// removals lists the commands that can remove or replace something. A note says what they ask and keep, and how to undo
// them. It is Markdown, because docs/reference/removing.md is generated from this table.
var removals = []struct {
	commands []string
	note     string
}{
	{[]string{"key schedule-deletion"},
		"After the key is deleted, you can recover it only by merging an older backup with " +
			"`--key`."},
	{[]string{"key delete-material"},
		"The key itself stays. To undo this, import the material again, or merge an older backup with `--key`."},
	{[]string{"secret delete"},
		"To undo this, run `lockstep secret undelete`."},
	{[]string{"secret destroy", "secret destroy-all"},
		"The command asks for the secret's name, unless you pass `--yes`. To undo it, merge an older backup " +
			"with `--secret`."},
	{[]string{"secret put", "secret patch", "secret rollback", "secret update", "mount tune"},
		"All versions stay until a write under `max_versions` or `drop_oldest` destroys the oldest. To get " +
			"those back, merge an older backup with `--secret`."},
	{[]string{"kmip client revoke"},
		"The objects stay. To restore the client's access, install new files from `lockstep kmip client renew`."},
	{[]string{"kmip revoke"},
		"The value stays. To undo this, run `lockstep kmip restore --active`."},
	{[]string{"kmip rename"},
		"The value stays. To undo this, give the object its old name again."},
	{[]string{"alias delete", "alias update"},
		"The key stays. To undo this, create the alias again or move it back."},
	{[]string{"key policy put"},
		"The old policy is not kept, but a new one that locks everybody out is refused. To undo this, put the " +
			"old one again, or run `lockstep operator reset-key-policy`."},
	{[]string{"key tags add", "key tags remove", "key update-description", "setting put"},
		"The old value is not kept. To undo this, set it again."},
	{[]string{"key disallow", "secret disallow"},
		"To undo this, grant the permission again."},
	{[]string{"access suspend"},
		"The command asks first, unless you pass `--yes`. `lockstep access resume` unblocks the identity, but " +
			"does not restore its sessions."},
	{[]string{"approval enable"},
		"The command asks first, unless you pass `--yes`. To undo it, enable the previous approvers again, or run " +
			"`lockstep approval disable`."},
	{[]string{"approval disable"},
		"The command lists the held deletions and asks first, unless you pass `--yes`. To recover a deleted key, " +
			"merge an older backup with `--key`."},
	{[]string{"approval approve"},
		"The command asks first, unless you pass `--yes`. Until the change is made, `lockstep approval reject` " +
			"stops it."},
	{[]string{"approval reject"},
		"No data is lost. To ask again, repeat the request, or cancel the deletion and schedule it again."},
	{[]string{"grant retire", "grant revoke"},
		"To undo this, create the grant again."},
	{[]string{"custom-key-store delete"},
		"The external keys stay. To undo this, create the store again, or merge one of its keys from a backup."},
	{[]string{"custom-key-store update"},
		"The old address and credential are not kept. To undo this, update the store again."},
	{[]string{"custom-key-store disconnect"},
		"The keys stay. To undo this, connect the store again."},
	{[]string{"volume format"},
		"With `--overwrite`, the data on the device is lost permanently."},
	{[]string{"volume rotate"},
		"Recovery keys and other key slots stay. To undo this, you need a backup of the header and the old key."},
	{[]string{"migrate aws re-encrypt"},
		"The old ciphertexts stay, so you can go back to them."},
	{[]string{"operator snapshot restore"},
		"If the restore would lose or bring back anything, the command asks for confirmation. It keeps the previous " +
			"state for 30 days. Merge that state to recover its keys and secrets, or restore it to undo everything."},
	{[]string{"operator snapshot release"},
		"To get a destroyed key back, merge an older backup with `--key`, or for a KMIP object with `--secret`."},
	{[]string{"operator recover"},
		"The other nodes' directories stay, and pending deletions are held. If you chose the wrong directory, " +
			"merge another one or recover from it."},
	{[]string{"operator failover", "operator site failover"},
		"The command asks first, keeps every data directory and holds pending deletions. To undo it, let the " +
			"old nodes rejoin, and then, if you use sites, switch over to their site."},
	{[]string{"operator rejoin", "operator site rejoin"},
		"The command asks first, and says how to undo each revocation that it reapplies. `lockstep operator " +
			"destruction status` shows where and how long each node keeps its data from before the rejoin."},
	{[]string{"operator open-item accept"},
		"With `--all`, the command asks first. To undo it, revoke the access or set the old value again."},
	{[]string{"operator open-item dismiss"},
		"With `--all`, the command asks first. A dismissed item cannot be accepted: repeat its change manually."},
	{[]string{"operator init"},
		"`--again` makes the earlier shares invalid. There are no keys to lose at that time."},
	{[]string{"operator rekey finish"},
		"Earlier backups still need the old shares. Only another rekey replaces the new shares."},
	{[]string{"operator rekey cancel"},
		"The current shares stay valid, and you can begin the rekey again."},
	{[]string{"operator cancel-unseal", "operator cancel-collect"},
		"Nothing stored is lost, and the holders can submit their shares again."},
	{[]string{"operator root-access-key"},
		"The root user's previous access keys cannot be restored. All other access keys stay."},
	{[]string{"operator reset-key-policy"},
		"To undo this, give the printed policy to `lockstep key policy put`."},
	{[]string{"operator auto-unseal remove"},
		"Key shares always unseal. To undo this, run `lockstep operator auto-unseal add`."},
	{[]string{"operator remove", "operator replace"},
		"The node's data directory stays. To let the node join again, run `lockstep operator allow`."},
	{[]string{"operator demote"},
		"The node keeps its data. To undo this, run `lockstep operator promote`."},
	{[]string{"operator level take"},
		"All data stays, but this cannot be undone."},
	{[]string{"cert renew"},
		"To undo this, put `FILE.old` back."},
	{[]string{"dev"},
		"Without `--data`, the keys are lost permanently when the command ends."},
	{[]string{"account suspend"},
		"The account's data is kept. To undo this, run `lockstep account resume`."},
	{[]string{"account disable"},
		"The account's keys are kept, but this cannot be undone."},
	{[]string{"access-key delete"},
		"This cannot be undone: a new access key has a new secret."},
	{[]string{"role secret-id delete"},
		"Anyone who still has the secret ID can register it again with `lockstep role secret-id import`."},
	{[]string{"role revoke-sessions"},
		"This cannot be undone, but callers can assume the role again."},
	{[]string{"account alias create", "account alias delete", "auth-mount put", "auth-mount delete",
		"user delete", "user untag", "user boundary put", "user boundary delete", "user policy put",
		"user policy delete", "user policy detach", "group delete", "group remove-user",
		"group policy put", "group policy delete", "group policy detach", "role delete", "role update",
		"role trust", "role untag", "role boundary put", "role boundary delete", "role policy put",
		"role policy delete", "role policy detach", "policy delete", "policy untag",
		"policy version delete", "oidc-provider delete", "oidc-provider update", "oidc-provider untag",
		"oidc-provider remove-client-id", "oidc-provider set-thumbprints", "trust-anchor delete",
		"trust-anchor update"},
		"Lockstep does not keep what you change or delete. To undo this, find the old value in the audit log, and " +
			"set it again."},
	{[]string{"profile set", "profile remove"},
		"Files that the profile refers to are kept. To undo this, set or add the profile again."},
	{[]string{"logout"},
		"To undo this, log in again."},
}
