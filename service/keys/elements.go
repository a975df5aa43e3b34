package keys

import (
	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func createKeyAudit(_ *gate.Request, a *kms.KeyAnswer) []audit.Pair {
	return []audit.Pair{audit.Members("keyMetadata", keyMetadataAudit(&a.Key)...)}
}

func deletionAudit(_ *gate.Request, a *kms.KeyAnswer) []audit.Pair {
	k := &a.Key
	all := audit.Texts("keyId", k.ARN, "keyState", string(k.KeyState))
	if k.DeletionDate != nil {
		all = audit.AppendTexts(all, "deletionDate", audit.Stamp(*k.DeletionDate))
	}
	return append(all, audit.Int("pendingWindowInDays", int64(k.PendingDeletionWindowInDays)))
}

func keyMetadataAudit(k *kms.KeyMetadata) []audit.Pair {
	all := audit.AppendTexts(make([]audit.Pair, 0, 14), "AWSAccountId", k.AccountID, "keyId", k.KeyID, "arn", k.ARN, "creationDate", audit.Stamp(k.CreatedAt))
	all = append(all, audit.Bool("enabled", k.Enabled), audit.Pair{Key: "description", Value: k.Description})
	all = audit.AppendTexts(all, "keyUsage", string(k.KeyUsage), "keyState", string(k.KeyState), "origin", string(k.Origin),
		"keyManager", string(k.KeyManager), "customerMasterKeySpec", string(k.KeySpec), "keySpec", string(k.KeySpec))
	all = audit.AppendList(all, "encryptionAlgorithms", k.EncryptionAlgorithms)
	all = audit.AppendList(all, "signingAlgorithms", k.SigningAlgorithms)
	all = audit.AppendList(all, "macAlgorithms", k.MacAlgorithms)
	all = audit.AppendList(all, "keyAgreementAlgorithms", k.KeyAgreementAlgorithms)
	all = audit.AppendList(all, "encapsulationAlgorithms", k.EncapsulationAlgorithms)
	return append(all, audit.Bool("multiRegion", k.MultiRegion))
}
