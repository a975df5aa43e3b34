package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/api/allow"
	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
)

func showKeys(v *visit) error {
	if !v.may(kms.OpListKeys) {
		loadOwn(v, func(r kms.ResourceAccess) bool { return r.Type == "key" })
		return nil
	}
	v.loadPart("Found", kms.OpSearchKeys, &kms.SearchKeysRequest{Query: v.Field("q"), KeyState: v.Field("state"),
		KeySpec: v.Field("spec"), Marker: v.Field("marker")})
	// The service returns keys in id order. Sort them by alias only if all results fit on one page. Sorting a single
	// page out of several would suggest that the names between its entries do not exist.
	if a := partResponse[kms.SearchKeysAnswer](v, "Found"); a != nil && a.NextMarker == "" && v.Field("marker") == "" {
		name := func(k kms.FoundKey) string { return cmp.Or(strings.Join(k.Aliases, " "), "~") }
		slices.SortStableFunc(a.Keys, func(a, b kms.FoundKey) int { return cmp.Compare(name(a), name(b)) })
	}
	v.Data["Specs"] = servedSpecs()
	v.Data["States"] = []kms.KeyState{kms.StateEnabled, kms.StateDisabled, kms.StatePendingDeletion,
		kms.StatePendingImport, kms.StatePendingReplicaDeletion, kms.StateUnavailable}
	return nil
}

func servedSpecs() []kms.KeySpec {
	return slices.DeleteFunc(slices.Clone(kms.KeySpecs), func(s kms.KeySpec) bool { _, served := s.Spec(); return !served })
}

func showNewKey(v *visit) error {
	kinds := map[kms.KeyUsage][]kms.KeySpec{}
	for _, name := range servedSpecs() {
		spec, _ := name.Spec()
		for _, usage := range spec.Usages {
			kinds[usage] = append(kinds[usage], name)
		}
	}
	v.Data["Kinds"], v.Data["Usages"] = kinds, kms.KeyUsages
	if !v.isPost() { // A link must not be able to give anybody access to the key.
		for _, name := range []string{"admin", "admins", "user", "users", "external"} {
			v.form.Del(name)
		}
	}
	if !v.isRefresh() {
		loadPrincipals(v)
	}
	r, _ := createKeyRequest(v) // The error is about invalid tags or names, which the command shown then omits.
	v.Data["Policy"] = cmp.Or(string(r.Policy), auth.DefaultKeyPolicy(v.door.Partition, v.Who.Account))
	v.showEquivalent(kms.OpCreateKey, r)
	return nil
}

func createKeyRequest(v *visit) (r *kms.CreateKeyRequest, err error) {
	usage, spec, _ := strings.Cut(v.Field("kind"), " ")
	r = &kms.CreateKeyRequest{AliasName: aliasName(v.Field("alias")), Description: v.Field("description"), KeyUsage: kms.KeyUsage(usage), KeySpec: kms.KeySpec(spec),
		MultiRegion: v.Field("multi") != ""}
	if store := v.Field("store"); store != "" {
		r.Origin, r.CustomKeyStoreID, r.XksKeyID = kms.OriginExternalKeyStore, store, v.Field("external")
	}
	r.Policy, err = newKeyPolicy(v, cmp.Or(r.KeySpec, kms.SymmetricDefault), cmp.Or(r.KeyUsage, kms.EncryptDecrypt))
	tags, tagsErr := parsePairs(v.Text("tags"))
	r.Tags = tags
	return r, cmp.Or(tagsErr, err)
}

func aliasName(typed string) string {
	if typed == "" {
		return ""
	}
	return "alias/" + strings.TrimPrefix(typed, "alias/")
}

func createKey(v *visit) error {
	if v.Field("do") != "create" {
		return nil
	}
	r, err := createKeyRequest(v)
	if err != nil {
		return err
	}
	a, err := call[kms.KeyAnswer](v, kms.OpCreateKey, r)
	if err == nil {
		v.redirect(keyPage(a.Key.ARN), flashMessage{Text: "The key was created."})
	}
	return err
}

// describeKey loads the data for the header of every key page.
func describeKey(v *visit) (*kms.KeyMetadata, error) {
	if _, err := v.loadPart("Described", kms.OpDescribeKey,
		&kms.DescribeKeyRequest{KeyID: v.q.PathValue("key")}); err != nil {
		return nil, err
	}
	k := &partResponse[kms.KeyAnswer](v, "Described").Key
	v.Data["Key"], v.Data["Name"], v.subject = k, k.KeyID, k.KeyID
	v.managedKey = k.KeyManager == kms.ManagerAWS
	aliases := v.offersFor(kms.OpDescribeKey, k.KeyID).Aliases
	v.loadOffered("Aliases", kms.OpListAliases, &kms.ListAliasesRequest{KeyID: k.KeyID, Limit: 100})
	if a := partResponse[kms.ListAliasesAnswer](v, "Aliases"); a != nil {
		aliases = paging.Each(a.Aliases, func(e kms.AliasEntry) string { return e.AliasName })
	}
	if v.Data["AliasNames"] = aliases[:min(len(aliases), 100)]; len(aliases) > 0 {
		v.Data["Name"] = aliases[0]
	}
	return k, nil
}

func showKey(v *visit) error {
	if format := v.Field("download"); format != "" && !v.isPost() {
		return downloadPublicKey(v, format)
	}
	k, err := describeKey(v)
	if err != nil {
		return err
	}
	key := &kms.KeyRequest{KeyID: k.KeyID}
	v.loadOffered("Usage", kms.OpGetKeyLastUsage, key)
	v.loadOffered("Tags", kms.OpListResourceTags, &kms.KeyListRequest{KeyID: k.KeyID})
	rotation := &kms.KeyRotationStatusAnswer{}
	if k.KeySpec == kms.SymmetricDefault && k.CustomKeyStoreID == "" {
		v.loadOffered("Rotation", kms.OpGetKeyRotationStatus, key)
		v.loadOffered("Rotations", kms.OpListKeyRotations, &kms.ListKeyRotationsRequest{KeyID: k.KeyID, Limit: 1000})
		if v.may(kms.OpRotateKeyOnDemand) {
			v.showEquivalent(kms.OpRotateKeyOnDemand, key)
		}
		if v.Data["Rotation"] == nil && v.may(kms.OpRotateKeyOnDemand) {
			v.Data["Rotation"] = pagePart{}
		}
		rotation = partResponse[kms.KeyRotationStatusAnswer](v, "Rotation")
	}
	if spec, _ := k.KeySpec.Spec(); spec.Asymmetric {
		loadPublicKey(v, k.KeyID)
	}
	usage := partResponse[kms.KeyLastUsageAnswer](v, "Usage")
	if usage != nil {
		v.Data["Uses"] = usesChart(usage.UsesByDay, time.Now())
	}
	v.Data["Life"] = keyTimeline(k, partResponse[kms.ListKeyRotationsAnswer](v, "Rotations"), rotation, usage)
	return nil
}

func showKeyAccess(v *visit) error {
	k, err := describeKey(v)
	if err != nil {
		return err
	}
	usual := map[kms.KeyUsage]*kms.Operation{kms.OpSign.Usage: kms.OpSign, kms.OpGenerateMac.Usage: kms.OpGenerateMac,
		kms.OpDeriveSharedSecret.Usage: kms.OpDeriveSharedSecret, kms.OpDecapsulate.Usage: kms.OpDecapsulate}
	offerRights(v, allow.KeyRights(k.KeyUsage))
	if v.may(kms.OpWhoCan) && v.may(kms.OpSimulatePrincipalPolicy) || !v.MayAllow() {
		loadWhoCan(v, k.KeyID, cmp.Or(usual[k.KeyUsage], kms.OpDecrypt))
	}
	return nil
}

func showRetire(v *visit) error {
	k, err := describeKey(v)
	if err != nil {
		return err
	}
	v.loadPart("Usage", kms.OpGetKeyLastUsage, &kms.KeyRequest{KeyID: k.KeyID})
	v.showEquivalent(kms.OpDisableKey, &kms.KeyRequest{KeyID: k.KeyID})
	v.showEquivalent(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: k.KeyID,
		PendingWindowInDays: new(30)})
	return nil
}

func changeKey(v *visit) error {
	id, name := v.q.PathValue("key"), v.Field("name")
	key, page := &kms.KeyRequest{KeyID: id}, keyPageIn(v.Region(), id)
	days, _ := strconv.Atoi(v.Field("days")) // A parse error gives 0, which the operations reject.
	switch v.Field("do") {
	case "enable":
		return v.change(kms.OpEnableKey, key, page, "The key is enabled.")
	case "disable":
		return v.change(kms.OpDisableKey, key, page, "The key is disabled.")
	case "delete":
		if v.Field("sure") == "" {
			return kms.Errorf(kms.CodeValidation, "Select the checkbox to confirm that this key is no longer needed.")
		}
		return v.change(kms.OpScheduleKeyDeletion, &kms.ScheduleKeyDeletionRequest{KeyID: id,
			PendingWindowInDays: &days}, page,
			"The deletion is scheduled. You can cancel it during the waiting period.")
	case "keep":
		return v.change(kms.OpCancelKeyDeletion, key, page,
			"The deletion was canceled. The key stays disabled until you enable it.")
	case "rotate":
		return rotateKey(v, key, page)
	case "schedule":
		return v.change(kms.OpEnableKeyRotation, &kms.EnableKeyRotationRequest{KeyID: id, RotationPeriodInDays: &days}, page, "Automatic rotation is on.")
	case "unschedule":
		return v.change(kms.OpDisableKeyRotation, key, page, "Automatic rotation is off.")
	case "describe":
		return v.change(kms.OpUpdateKeyDescription, &kms.UpdateKeyDescriptionRequest{KeyID: id,
			Description: v.Field("description")}, page,
			"The description was saved.")
	case "alias":
		return v.change(kms.OpCreateAlias, &kms.CreateAliasRequest{AliasName: aliasName(v.Field("alias")),
			TargetKeyID: id}, page,
			"The alias was added.")
	case "unalias":
		return v.change(kms.OpDeleteAlias, &kms.DeleteAliasRequest{AliasName: name}, page, name+" was removed.")
	case "tag":
		return v.change(kms.OpTagResource, &kms.TagResourceRequest{KeyID: id, Tags: map[string]string{v.Field("tag"): v.Field("value")}}, page, "The tag is set.")
	case "untag":
		return v.change(kms.OpUntagResource, &kms.UntagResourceRequest{KeyID: id, TagKeys: []string{v.Text("name")}},
			page, "The tag "+name+" was removed.")
	case "allow", "disallow":
		return allowKey(v, id, page+"/access")
	case "grant":
		return createGrant(v, id, page+"/grants")
	case "revoke":
		return v.change(kms.OpRevokeGrant, &kms.RevokeGrantRequest{KeyID: id, GrantID: name}, page+"/grants",
			"The grant was revoked.")
	}
	return errUnknownForm()
}

func rotateKey(v *visit, key *kms.KeyRequest, page string) error {
	a, err := call[kms.KeyAnswer](v, kms.OpRotateKeyOnDemand, key)
	if err != nil {
		return err
	}

	current := "Version " + strconv.Itoa(a.Key.CurrentKeyVersion) + " is now current."
	if len(a.Key.WaitingVersions) > 0 {
		current = "Version " + strconv.Itoa(a.Key.CurrentKeyVersion) + " stays current until the other sites have " +
			"the new one."
	}
	v.showEquivalent(kms.OpRotateKeyOnDemand, key)
	v.redirect(page, flashMessage{Same: v.Same,
		Text: "The key was rotated. " + current + " Existing ciphertexts can still be decrypted."})
	return nil
}
