package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
)

// writingVerbs name the commands in removals whose purpose is to write, so they may be suggested for a mistyped one.
var writingVerbs = []string{"add", "create", "dev", "patch", "put", "renew", "set", "tune", "update"}

// explainRemovals ends the help of each command below parent with its note from removals, if it has one.
func explainRemovals(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		name := strings.TrimPrefix(cmd.CommandPath(), "lockstep ")
		for _, removal := range removals {
			if slices.Contains(removal.commands, name) {
				if !slices.Contains(writingVerbs, cmd.Name()) {
					cli.Removes(cmd)
				}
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
		"After the key is deleted, you can recover it only from a backup taken before the deletion, with `lockstep " +
			"operator snapshot merge FILE --key KEY`."},
	{[]string{"key delete-material"},
		"The key and its metadata are not deleted. To make the key usable again, import the same key material, or " +
			"recover the material from an earlier backup with `lockstep operator snapshot merge FILE --key KEY`."},
	{[]string{"key rotation retire"},
		"The command asks for confirmation unless you pass `--yes`, which requires `--before`. No key material is " +
			"destroyed. To accept all versions again without confirmation, run `lockstep key rotation retire KEY " +
			"--before 1`."},
	{[]string{"secret delete"},
		"To make the deleted versions readable again, run `lockstep secret undelete`."},
	{[]string{"secret destroy", "secret destroy-all"},
		"Unless you pass `--yes`, the command asks you to confirm by typing the secret's name. To recover destroyed " +
			"versions from an earlier backup, run `lockstep operator snapshot merge FILE --secret NAME`."},
	{[]string{"secret put", "secret patch", "secret rollback"},
		"Earlier versions of the secret are kept by default. If the `max_versions` or `drop_oldest` setting limits " +
			"the number of versions, a write that exceeds the limit destroys the oldest versions. To recover " +
			"destroyed versions from an earlier backup, run `lockstep operator snapshot merge FILE --secret NAME`."},
	{[]string{"secret update"},
		"If you set `--max-versions`, later writes destroy the oldest versions of the secret to stay within the " +
			"limit. To recover destroyed versions from an earlier backup, run `lockstep operator snapshot merge FILE " +
			"--secret NAME`."},
	{[]string{"mount tune"},
		"If you set `--max-versions` or `--drop-oldest`, later writes to a secret destroy its oldest versions to " +
			"stay within the version limit. To recover destroyed versions from an earlier backup, run `lockstep " +
			"operator snapshot merge FILE --secret NAME`."},
	{[]string{"kmip client revoke"},
		"The client's KMIP objects are not deleted. To restore access, run `lockstep kmip client renew` and install " +
			"the new certificate files on the client."},
	{[]string{"kmip revoke"},
		"Revoking an object does not delete its key material. To make the object active again, run `lockstep kmip " +
			"restore ID --active`."},
	{[]string{"kmip rename"},
		"Renaming an object does not change its key material. To undo the change, rename the object back to its " +
			"previous name."},
	{[]string{"alias delete"},
		"The key that the alias pointed to is not deleted. To restore the alias, run `lockstep alias create`."},
	{[]string{"alias update"},
		"The key that the alias previously pointed to is not deleted. To undo the change, run this command again " +
			"with the previous key."},
	{[]string{"key policy put"},
		"Lockstep does not keep the previous policy, so save a copy if you might need to restore it. A new " +
			"policy that would leave nobody able to manage the key is rejected, unless you pass " +
			"`--bypass-policy-lockout-safety-check`. If you lose access to the key, `lockstep operator " +
			"reset-key-policy` restores the default policy."},
	{[]string{"key tags add"},
		"Lockstep does not keep the previous value of a replaced tag. To undo the change, run this command again " +
			"with the previous value."},
	{[]string{"key tags remove"},
		"Lockstep does not keep removed tags. To add a tag again, run `lockstep key tags add`."},
	{[]string{"key update-description"},
		"Lockstep does not keep the previous description. To undo the change, run this command again with the " +
			"previous text."},
	{[]string{"setting put"},
		"Lockstep does not keep the setting's previous value. To undo the change, run this command again with the " +
			"previous value."},
	{[]string{"key disallow"},
		"To grant the permissions again, run `lockstep key allow`."},
	{[]string{"secret disallow"},
		"To grant the permissions again, run `lockstep secret allow`."},
	{[]string{"access suspend"},
		"The command asks for confirmation unless you pass `--yes`. To unblock the identity, run `lockstep access " +
			"resume`. Revoked sessions remain invalid after the identity is unblocked."},
	{[]string{"approval enable"},
		"The command asks for confirmation unless you pass `--yes`. To restore the previous approvers, run this " +
			"command again and specify those approvers. To turn approvals off, run `lockstep approval disable`."},
	{[]string{"approval disable"},
		"Unless you pass `--yes`, the command lists the deletions that are waiting for approval and asks for " +
			"confirmation, because those that were not rejected will proceed. To recover a deleted key from an " +
			"earlier backup, run `lockstep operator snapshot merge FILE --key KEY`."},
	{[]string{"approval approve"},
		"The command asks for confirmation unless you pass `--yes`. To stop an approved request that has not been " +
			"carried out yet, run `lockstep approval reject`."},
	{[]string{"approval reject"},
		"Rejecting a request does not delete any data. To ask for approval again, the requester repeats the original " +
			"request. For a scheduled deletion, the requester must cancel the deletion and schedule it again."},
	{[]string{"grant retire", "grant revoke"},
		"To restore the grantee's access, create a new grant with `lockstep grant create`."},
	{[]string{"custom-key-store delete"},
		"The keys in your external key manager are not deleted. To restore the key store, create it again. The " +
			"key store is also restored if you recover one of its keys from a backup with `lockstep operator " +
			"snapshot merge FILE --key KEY`. The restored key store is disconnected until you run `lockstep " +
			"custom-key-store connect`."},
	{[]string{"custom-key-store update"},
		"Lockstep does not keep the previous proxy address or credential. To undo the change, run this command again " +
			"with the previous values."},
	{[]string{"custom-key-store disconnect"},
		"The keys in the key store are not deleted. To make them available again, run `lockstep custom-key-store " +
			"connect`."},
	{[]string{"volume format"},
		"With `--overwrite`, any existing data on the device is lost permanently."},
	{[]string{"volume rotate"},
		"Recovery keys and other LUKS key slots are not changed. To undo the rotation, restore a LUKS header backup " +
			"taken before the rotation. The restored header requires the Lockstep key that the volume used at that " +
			"time."},
	{[]string{"migrate aws re-encrypt"},
		"The original AWS KMS ciphertexts are not changed or deleted, so you can switch back to them."},
	{[]string{"operator snapshot restore"},
		"To roll back an initialized cluster, confirm on a terminal or pass `--yes`. The " +
			"cluster's state from before the restore is saved in a file for 30 days. To undo the entire restore, run " +
			"this command with that file. To recover only keys and secrets, pass the file to `lockstep operator " +
			"snapshot merge`."},
	{[]string{"operator snapshot release"},
		"The resumed deletions destroy keys and KMIP objects when they are due. To recover a destroyed key from an " +
			"earlier backup, run `lockstep operator snapshot merge FILE --key KEY`. " +
			"To recover a KMIP object, use `--secret ID` in place of `--key KEY`."},
	{[]string{"operator recover"},
		"The command does not change the data directories of the other nodes, and it pauses scheduled key " +
			"deletions. If you recovered from the wrong directory, repeat the recovery with the correct one. " +
			"Alternatively, add the missing keys, secrets and revocations with `lockstep operator snapshot merge " +
			"DIR --repeat-revocations`."},
	{[]string{"operator failover"},
		"The command asks for confirmation unless you pass `--yes`. It does not delete any data directory, and it " +
			"pauses scheduled key deletions. To return the failed nodes to the cluster, start them and run `lockstep " +
			"operator rejoin --unseal`."},
	{[]string{"operator site failover"},
		"The command asks for confirmation unless you pass `--yes`. It does not delete any data directory, and it " +
			"pauses scheduled key deletions. To fail back to the original site, run `lockstep operator site rejoin " +
			"SITE --unseal` and then `lockstep operator site switchover`."},
	{[]string{"operator rejoin", "operator site rejoin"},
		"The command asks for confirmation unless you pass `--yes`. The output explains how to undo each revocation " +
			"that is copied from the returning nodes. To see where each node keeps its data from before the rejoin, " +
			"and for how long, run `lockstep operator destruction status`."},
	{[]string{"operator open-item accept"},
		"With `--all`, the command asks for confirmation. To undo an accepted change, revoke the access that it " +
			"granted, or restore the value that it replaced."},
	{[]string{"operator open-item dismiss"},
		"With `--all`, the command asks for confirmation. You cannot accept an item after you dismiss it. If you " +
			"need the change later, make it manually."},
	{[]string{"operator init"},
		"`--again` invalidates the key shares from the previous initialization. No keys are lost, because `--again` " +
			"works only before the cluster is first unsealed, when no keys exist yet."},
	{[]string{"operator rekey finish"},
		"Restoring a backup taken before the rekey still requires the old key shares. A finished rekey cannot be " +
			"undone. To change the shares again, start a new rekey."},
	{[]string{"operator rekey cancel"},
		"You can still unseal nodes with the current key shares. To start a new rekey, run `lockstep operator rekey`."},
	{[]string{"operator cancel-unseal", "operator cancel-collect"},
		"The command does not change any stored data. The key shares remain valid, and their holders can submit them " +
			"again."},
	{[]string{"operator root-access-key"},
		"The root user's previous access keys cannot be restored. The access keys of other users are not affected."},
	{[]string{"operator reset-key-policy"},
		"To undo the reset, save the old policy from this command's output and pass it to `lockstep key policy put`."},
	{[]string{"operator auto-unseal remove"},
		"You can still unseal the nodes manually with key shares. To enable auto-unseal again, run `lockstep " +
			"operator auto-unseal add`."},
	{[]string{"operator remove", "operator replace"},
		"The data directory of the removed node is not deleted. To let the removed node join the cluster again, run " +
			"`lockstep operator allow`."},
	{[]string{"operator demote"},
		"The demoted node keeps its data. To make it a voter again, run `lockstep operator promote`."},
	{[]string{"operator level take"},
		"Finalizing an upgrade does not delete any data, but it cannot be undone."},
	{[]string{"cert renew"},
		"The previous certificate is saved with the suffix `.old`. To restore it, copy `FILE.old` over `FILE`."},
	{[]string{"dev"},
		"Without `--data`, all keys in the development cluster are lost permanently when the command exits."},
	{[]string{"account suspend", "account disable"},
		"Suspending an account does not delete its data. To end the suspension, run `lockstep account resume`."},
	{[]string{"access-key delete"},
		"A deleted access key cannot be restored. You can create a new access key, but it will have a different " +
			"secret."},
	{[]string{"role secret-id delete"},
		"If you still have a copy of the deleted secret ID, you can register it again with `lockstep role secret-id " +
			"import`."},
	{[]string{"role revoke-sessions"},
		"Revoked sessions cannot be restored. Callers must assume the role again to get a new session."},
	{[]string{"account alias create", "account alias delete"},
		"To restore the previous alias, look it up in the audit log and pass it to `lockstep account alias create`."},
	{[]string{"auth-mount put", "auth-mount delete"},
		"To restore the previous settings of an auth mount, look them up in the audit log and pass them to `lockstep " +
			"auth-mount put`."},
	{[]string{"user delete"},
		"The deletion is permanent. If you need the user again, look up its settings in the audit log and recreate " +
			"it. Then write the key policies, trust policies and grants that named it again."},
	{[]string{"group delete"},
		"The deletion is permanent. If you need the group again, look up its settings in the audit log and recreate " +
			"it."},
	{[]string{"role delete"},
		"The deletion is permanent. If you need the role again, look up its settings in the audit log and recreate " +
			"it. Then write the key policies, trust policies and grants that named it again."},
	{[]string{"oidc-provider delete"},
		"The deletion is permanent. If you need the OIDC provider again, look up its settings in the audit log " +
			"and recreate it. The audit log does not record the CA certificate, JWK Set or client secret, so keep " +
			"your own copies."},
	{[]string{"trust-anchor delete"},
		"The deletion is permanent. If you need the trust anchor again, look up its mappings in the audit log " +
			"and recreate it. The audit log does not record the CA certificates, so keep your own copies."},
	{[]string{"user untag", "role untag", "policy untag", "oidc-provider untag"},
		"To restore a removed tag, look up its value in the audit log and add the tag again."},
	{[]string{"user boundary put", "user boundary delete", "role boundary put", "role boundary delete"},
		"To restore the previous permissions boundary, look it up in the audit log and set it again."},
	{[]string{"user policy put", "group policy put", "role policy put"},
		"An existing inline policy with the same name is overwritten. To restore that policy, look up its document " +
			"in the audit log and run this command again with that document."},
	{[]string{"user policy delete", "group policy delete", "role policy delete", "policy delete"},
		"The deletion is permanent. If you need the policy again, look up its document in the audit log and recreate " +
			"the policy."},
	{[]string{"policy version delete"},
		"The deletion is permanent. If you need the version again, look up its policy document in the audit log and " +
			"create a new version from that document."},
	{[]string{"user policy detach", "group policy detach", "role policy detach"},
		"The managed policy itself is not deleted. To undo the change, attach the policy again."},
	{[]string{"group remove-user"},
		"The user is not deleted. To add the user to the group again, run `lockstep group add-user`."},
	{[]string{"role trust"},
		"To restore the previous trust policy, look it up in the audit log and run this command again with that " +
			"policy."},
	{[]string{"oidc-provider remove-client-id"},
		"To accept tokens for this client ID (audience) again, run `lockstep oidc-provider add-client-id`."},
	{[]string{"role update", "oidc-provider set-thumbprints"},
		"To undo the change, look up the previous values in the audit log and run this command again with those " +
			"values."},
	{[]string{"oidc-provider update"},
		"To undo the change, run this command again with the previous values. The audit log does not record the " +
			"CA certificate, JWK Set or client secret, so keep your own copies."},
	{[]string{"trust-anchor update"},
		"To undo the change, run this command again with the previous values. You can look up the previous " +
			"mappings in the audit log. The audit log does not record the CA certificates, so keep your own copies."},
	{[]string{"profile set"},
		"The command does not change or delete the credential and certificate files that the profile refers to. To " +
			"restore a setting, run this command again with the previous value."},
	{[]string{"profile remove"},
		"To recreate the profile, run `lockstep profile add`. You can reuse the profile's credential and certificate " +
			"files, which remain on disk."},
	{[]string{"logout"},
		"To start a new session, run `lockstep login`."},
}
