package awskms

import (
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// These are the requests and responses of the grant operations. The fields for service principals and SourceArn refer
// to AWS's own services, so a request that sets them is refused.
type (
	grantConstraints struct {
		EncryptionContextSubset map[string]string `json:"EncryptionContextSubset,omitempty"`
		EncryptionContextEquals map[string]string `json:"EncryptionContextEquals,omitempty"`
		SourceARN               string            `json:"SourceArn,omitempty"`
	}

	createGrantInput struct {
		KeyID                    string               `json:"KeyId" is:"required,KeyID"`
		GranteePrincipal         string               `json:"GranteePrincipal" is:"Principal"`
		GranteeServicePrincipal  string               `json:"GranteeServicePrincipal"`
		RetiringPrincipal        string               `json:"RetiringPrincipal" is:"Principal"`
		RetiringServicePrincipal string               `json:"RetiringServicePrincipal"`
		Operations               []kms.GrantOperation `json:"Operations" is:"required"`
		Constraints              *grantConstraints    `json:"Constraints"`
		GrantTokens              []string             `json:"GrantTokens" is:"GrantTokens"`
		Name                     string               `json:"Name" is:"GrantName"`
		DryRun                   bool                 `json:"DryRun"`
	}

	createGrantOutput struct {
		GrantToken string `json:"GrantToken,omitempty"`
		GrantID    string `json:"GrantId,omitempty"`
	}

	listGrantsInput struct {
		Limit                   *int   `json:"Limit" is:"Page1000"`
		Marker                  string `json:"Marker" is:"Marker"`
		KeyID                   string `json:"KeyId" is:"required,KeyID"`
		GrantID                 string `json:"GrantId" is:"GrantID"`
		GranteePrincipal        string `json:"GranteePrincipal" is:"Principal"`
		GranteeServicePrincipal string `json:"GranteeServicePrincipal"`
	}

	listRetirableInput struct {
		Limit                    *int   `json:"Limit" is:"Page1000"`
		Marker                   string `json:"Marker" is:"Marker"`
		RetiringPrincipal        string `json:"RetiringPrincipal" is:"Principal"`
		RetiringServicePrincipal string `json:"RetiringServicePrincipal"`
	}

	grantsOutput struct {
		Grants     []grantEntry `json:"Grants"`
		NextMarker string       `json:"NextMarker,omitempty"`
		Truncated  bool         `json:"Truncated"`
	}

	grantEntry struct {
		KeyID                    string               `json:"KeyId,omitempty"`
		GrantID                  string               `json:"GrantId,omitempty"`
		Name                     string               `json:"Name,omitempty"`
		CreationDate             unixMillis           `json:"CreationDate,omitzero"`
		GranteePrincipal         string               `json:"GranteePrincipal,omitempty"`
		GranteeServicePrincipal  string               `json:"GranteeServicePrincipal,omitempty"`
		RetiringPrincipal        string               `json:"RetiringPrincipal,omitempty"`
		RetiringServicePrincipal string               `json:"RetiringServicePrincipal,omitempty"`
		IssuingAccount           string               `json:"IssuingAccount,omitempty"`
		Operations               []kms.GrantOperation `json:"Operations"`
		Constraints              *grantConstraints    `json:"Constraints,omitempty"`
	}

	retireGrantInput struct {
		GrantToken string `json:"GrantToken" is:"GrantToken"`
		KeyID      string `json:"KeyId" is:"KeyID"`
		GrantID    string `json:"GrantId" is:"GrantID"`
		DryRun     bool   `json:"DryRun"`
	}

	revokeGrantInput struct {
		KeyID   string `json:"KeyId" is:"required,KeyID"`
		GrantID string `json:"GrantId" is:"required,GrantID"`
		DryRun  bool   `json:"DryRun"`
	}
)

// These are the requests and responses of the alias operations.
type (
	aliasInput struct {
		AliasName   string `json:"AliasName" is:"required,Alias"`
		TargetKeyID string `json:"TargetKeyId" is:"required,Key"`
	}

	deleteAliasInput struct {
		AliasName string `json:"AliasName" is:"required,Alias"`
	}

	listAliasesInput struct {
		KeyID  string `json:"KeyId" is:"KeyID"`
		Limit  *int   `json:"Limit" is:"Page1000"`
		Marker string `json:"Marker" is:"Marker"`
	}

	aliasesOutput struct {
		Aliases    []aliasEntry `json:"Aliases"`
		NextMarker string       `json:"NextMarker,omitempty"`
		Truncated  bool         `json:"Truncated"`
	}

	aliasEntry struct {
		AliasName       string     `json:"AliasName,omitempty"`
		AliasARN        string     `json:"AliasArn,omitempty"`
		TargetKeyID     string     `json:"TargetKeyId,omitempty"`
		CreationDate    unixMillis `json:"CreationDate,omitzero"`
		LastUpdatedDate unixMillis `json:"LastUpdatedDate,omitzero"`
	}
)

func grantActions() []*action {
	return []*action{
		bind(kms.OpCreateGrant, toCreateGrantRequest,
			func(_ *kms.CreateGrantRequest, a *kms.CreateGrantAnswer) *createGrantOutput {
				return &createGrantOutput{GrantToken: a.GrantToken, GrantID: a.GrantID}
			}),
		bind(kms.OpListGrants,
			func(in *listGrantsInput) (*kms.ListGrantsRequest, error) {
				return &kms.ListGrantsRequest{KeyID: in.KeyID, GrantID: in.GrantID, GranteePrincipal: in.GranteePrincipal,
						Limit: min(intOrZero(in.Limit), maxGrantsPage), Marker: in.Marker},
					rejectServicePrincipal(in.GranteeServicePrincipal)
			},
			func(_ *kms.ListGrantsRequest, a *kms.ListGrantsAnswer) *grantsOutput { return toGrantsOutput(a) }),
		bind(kms.OpListRetirableGrants,
			func(in *listRetirableInput) (*kms.ListRetirableGrantsRequest, error) {
				if in.RetiringPrincipal == "" && in.RetiringServicePrincipal == "" {
					return nil, errMissingField("retiringPrincipal")
				}
				return &kms.ListRetirableGrantsRequest{RetiringPrincipal: in.RetiringPrincipal,
						Limit: min(intOrZero(in.Limit), maxGrantsPage), Marker: in.Marker},
					rejectServicePrincipal(in.RetiringServicePrincipal)
			},
			func(_ *kms.ListRetirableGrantsRequest, a *kms.ListGrantsAnswer) *grantsOutput {
				return toGrantsOutput(a)
			}),
		bind(kms.OpRetireGrant,
			func(in *retireGrantInput) (*kms.RetireGrantRequest, error) {
				return &kms.RetireGrantRequest{GrantToken: in.GrantToken, KeyID: in.KeyID, GrantID: in.GrantID, DryRun: in.DryRun}, nil
			}, emptyOutput[kms.RetireGrantRequest, kms.Empty]),
		bind(kms.OpRevokeGrant,
			func(in *revokeGrantInput) (*kms.RevokeGrantRequest, error) {
				return &kms.RevokeGrantRequest{KeyID: in.KeyID, GrantID: in.GrantID, DryRun: in.DryRun}, nil
			}, emptyOutput[kms.RevokeGrantRequest, kms.Empty]),
	}
}

func toCreateGrantRequest(in *createGrantInput) (*kms.CreateGrantRequest, error) {
	if in.GranteePrincipal == "" && in.GranteeServicePrincipal == "" {
		return nil, errMissingField("granteePrincipal")
	}
	if err := rejectServicePrincipal(in.GranteeServicePrincipal + in.RetiringServicePrincipal); err != nil {
		return nil, err
	}
	q := &kms.CreateGrantRequest{KeyID: in.KeyID, GranteePrincipal: in.GranteePrincipal, RetiringPrincipal: in.RetiringPrincipal,
		Operations: in.Operations, Name: in.Name, GrantTokens: in.GrantTokens, DryRun: in.DryRun}
	if c := in.Constraints; c != nil {
		if err := rejectServicePrincipal(c.SourceARN); err != nil {
			return nil, err
		}
		q.Constraints = &kms.GrantConstraints{EncryptionContextEquals: c.EncryptionContextEquals, EncryptionContextSubset: c.EncryptionContextSubset}
	}
	return q, nil
}

// errMissingField returns the error for a field that is required unless an alternative field is set.
func errMissingField(name string) error {
	return kms.Errorf(kms.CodeValidation, "1 validation error detected: Value null at '%s' failed to satisfy constraint: Member must not be null", name)
}

// rejectServicePrincipal returns an error if a field that refers to an AWS service is set.
func rejectServicePrincipal(named string) error {
	if named != "" {
		return kms.Errorf(kms.CodeUnsupported, "Grants to AWS services (GranteeServicePrincipal, "+
			"RetiringServicePrincipal, SourceArn) are not supported: specify a principal by its ARN.")
	}
	return nil
}

func toGrantsOutput(a *kms.ListGrantsAnswer) *grantsOutput {
	return &grantsOutput{Grants: paging.Each(a.Grants, toGrantEntry), NextMarker: a.NextMarker,
		Truncated: a.NextMarker != ""}
}

func toGrantEntry(g kms.GrantEntry) grantEntry {
	e := grantEntry{KeyID: g.KeyID, GrantID: g.GrantID, Name: g.Name, CreationDate: toUnixMillis(g.CreationDate),
		GranteePrincipal:  g.GranteePrincipal,
		RetiringPrincipal: g.RetiringPrincipal, IssuingAccount: g.IssuingAccount, Operations: g.Operations}
	if c := g.Constraints; c != nil {
		e.Constraints = &grantConstraints{EncryptionContextSubset: c.EncryptionContextSubset, EncryptionContextEquals: c.EncryptionContextEquals}
	}
	return e
}

func aliasActions() []*action {
	return []*action{
		bind(kms.OpCreateAlias,
			func(in *aliasInput) (*kms.CreateAliasRequest, error) {
				return &kms.CreateAliasRequest{AliasName: in.AliasName, TargetKeyID: in.TargetKeyID},
					rejectReservedAlias(in.AliasName)
			}, emptyOutput[kms.CreateAliasRequest, kms.AliasAnswer]),
		bind(kms.OpUpdateAlias,
			func(in *aliasInput) (*kms.UpdateAliasRequest, error) {
				return &kms.UpdateAliasRequest{AliasName: in.AliasName, TargetKeyID: in.TargetKeyID},
					rejectReservedAlias(in.AliasName)
			}, emptyOutput[kms.UpdateAliasRequest, kms.AliasAnswer]),
		bind(kms.OpDeleteAlias,
			func(in *deleteAliasInput) (*kms.DeleteAliasRequest, error) {
				return &kms.DeleteAliasRequest{AliasName: in.AliasName}, rejectReservedAlias(in.AliasName)
			}, emptyOutput[kms.DeleteAliasRequest, kms.Empty]),
		bind(kms.OpListAliases,
			func(in *listAliasesInput) (*kms.ListAliasesRequest, error) {
				return &kms.ListAliasesRequest{KeyID: in.KeyID, Limit: min(intOrZero(in.Limit), maxAliasesPage),
					Marker: in.Marker}, nil
			},
			func(_ *kms.ListAliasesRequest, a *kms.ListAliasesAnswer) *aliasesOutput {
				return &aliasesOutput{Aliases: paging.Each(a.Aliases, toAliasEntry), NextMarker: a.NextMarker,
					Truncated: a.NextMarker != ""}
			}),
	}
}

// errReservedAlias is the error for an alias name that is reserved for managed keys. exceptionOf reports it as
// NotAuthorizedException. AWS KMS does the same, although its API definition does not list that exception.
var errReservedAlias = kms.Errorf(kms.CodeInvalidAliasName, "The alias is reserved for a managed key.").WithoutText()

func rejectReservedAlias(alias string) error {
	if strings.HasPrefix(alias, kms.ManagedAliasPrefix) {
		return errReservedAlias
	}
	if strings.HasPrefix(alias, kms.AliasPrefix) && strings.Contains(alias, ":") { // Only a mount's aliases have one.
		return kms.Errorf(kms.CodeInvalidAliasName, "%s contains invalid characters for an alias", alias)
	}
	return nil
}

func toAliasEntry(a kms.AliasEntry) aliasEntry {
	return aliasEntry{AliasName: a.AliasName, AliasARN: a.AliasARN, TargetKeyID: a.TargetKeyID,
		CreationDate: toUnixMillis(a.CreationDate), LastUpdatedDate: toUnixMillis(a.LastUpdatedDate)}
}
