package migratecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/listing"
	"github.com/lockstep-kms/lockstep/kms"
)

const (
	awsMaxResponseBytes = 4 << 20
	awsMaxPages         = 10_000 // far above AWS's quotas
	awsMaxAttempts      = 6
)

// awsSource reads one region of an AWS account.
type awsSource struct{ service *awsenv.KMS }

func newAWSSource(env awsenv.Env) (*awsSource, error) {
	service, err := env.KMS(env.Region(), awsMaxResponseBytes)
	if err != nil {
		return nil, err
	}
	if _, err := service.Credentials.Retrieve(context.Background()); errors.Is(err, awsenv.ErrNoCredentials) {
		return nil, errors.New(`AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set; for a profile, run: ` +
			`eval "$(aws configure export-credentials --format env)"`)
	} else if err != nil {
		return nil, err
	}
	return &awsSource{service}, service.KeepConnections()
}

// awsFatalError is a failure that would also affect the next key or ciphertext.
type awsFatalError struct{ error }

var awsCredentialErrorTypes = []string{"UnrecognizedClientException", "InvalidSignatureException",
	"ExpiredTokenException"}

// call sends a request, and retries while AWS throttles or fails. Retrying is safe because all requests are read-only.
func (s *awsSource) call(ctx context.Context, operation string, request, answer any) error {
	for attempt := 1; ; attempt++ {
		err := s.service.Call(ctx, operation, request, answer)
		if err == nil {
			return nil
		}
		again := errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if r, ok := errors.AsType[*awsenv.ServiceError](err); ok {
			again = r.Type == "ThrottlingException" || r.Status == http.StatusTooManyRequests || r.Status >= http.StatusInternalServerError
			if r.Type == "KeyUnavailableException" && attempt == awsMaxAttempts || !again &&
				!slices.Contains(awsCredentialErrorTypes, r.Type) {
				return err // The error concerns only this key or ciphertext.
			}
		}
		if !again || attempt == awsMaxAttempts {
			return awsFatalError{err}
		}
		pause := 50 * time.Millisecond << attempt
		select {
		case <-ctx.Done():
			return awsFatalError{err}
		case <-time.After(pause + rand.N(pause)):
		}
	}
}

// The subset of AWS's messages that a migration needs.
type (
	awsRequest struct {
		KeyID      string `json:"KeyId,omitempty"`
		PolicyName string `json:",omitempty"`
		Marker     string `json:",omitempty"`
	}
	awsPage struct {
		Keys       []struct{ KeyArn string }
		Aliases    []struct{ AliasName string }
		Tags       []struct{ TagKey, TagValue string }
		Grants     []awsGrant
		NextMarker string
	}
	awsGrant struct {
		GrantID, Name                                                string
		GranteePrincipal, GranteeServicePrincipal, RetiringPrincipal string
		Operations                                                   []kms.GrantOperation
		// Constraints is a map and not a struct, so that decoding keeps constraints that Lockstep does not know.
		Constraints map[string]any
	}
	awsMetadata struct {
		ARN, AWSAccountID, Description string
		KeyState                       kms.KeyState
		KeySpec                        kms.KeySpec
		KeyUsage                       kms.KeyUsage
		KeyManager                     kms.KeyManager
		Origin                         kms.Origin
		ValidTo                        float64 // Unix seconds
		MultiRegion                    bool
		MultiRegionConfiguration       struct{ PrimaryKey kms.RegionalKey }
	}
	awsRotation struct {
		KeyRotationEnabled   bool
		RotationPeriodInDays *int
	}
)

// awsKey is a key with its policy, aliases, tags, grants and rotation settings.
type awsKey struct {
	awsMetadata
	policy   string
	aliases  []string
	tags     map[string]string
	grants   []awsGrant
	rotation awsRotation
}

func (s *awsSource) list(ctx context.Context, operation, key string, take func(*awsPage)) error {
	request := awsRequest{KeyID: key}
	call := func() (*awsPage, error) {
		page := new(awsPage)
		return page, s.call(ctx, operation, request, page)
	}
	count := 0
	next := func(page *awsPage) string { return page.NextMarker }
	for page, err := range listing.Pages(&request.Marker, next, call) {
		if err != nil {
			return err
		}
		take(page)
		count++
		if page.NextMarker != "" && (page.NextMarker == request.Marker || count == awsMaxPages) {
			return fmt.Errorf("%s returned too many pages", operation)
		}
	}
	return nil
}

func (s *awsSource) keys(ctx context.Context) (arns []string, err error) {
	err = s.list(ctx, "ListKeys", "", func(page *awsPage) {
		for _, k := range page.Keys {
			arns = append(arns, k.KeyArn)
		}
	})
	return arns, err
}

func (s *awsSource) describe(ctx context.Context, key string) (*awsKey, error) {
	var answer struct{ KeyMetadata awsMetadata }
	if err := s.call(ctx, "DescribeKey", awsRequest{KeyID: key}, &answer); err != nil {
		return nil, err
	}
	k := &awsKey{awsMetadata: answer.KeyMetadata, tags: map[string]string{}}
	ref, err := kms.ParseKeyRef(k.ARN)
	if err != nil || ref.Scope.Account == "" {
		return nil, errors.New("the DescribeKey response has no key ARN")
	}
	k.AWSAccountID = ref.Scope.Account
	return k, nil
}

// loadDetails reads k's aliases, tags, grants, policy and rotation status. Any of them may restrict the key's use, so a
// key is copied only if all can be read.
func (s *awsSource) loadDetails(ctx context.Context, k *awsKey) error {
	for _, operation := range []string{"ListAliases", "ListResourceTags", "ListGrants"} {
		err := s.list(ctx, operation, k.ARN, func(page *awsPage) {
			for _, alias := range page.Aliases {
				k.aliases = append(k.aliases, alias.AliasName)
			}
			for _, tag := range page.Tags {
				k.tags[tag.TagKey] = tag.TagValue
			}
			k.grants = append(k.grants, page.Grants...)
		})
		if err != nil {
			return err
		}
	}
	var answer struct{ Policy string }
	if err := s.call(ctx, "GetKeyPolicy", awsRequest{KeyID: k.ARN, PolicyName: "default"}, &answer); err != nil {
		return err
	}
	k.policy = answer.Policy
	if k.KeySpec != kms.SymmetricDefault || k.Origin != kms.OriginAWSKMS || k.isReplica() {
		return nil
	}
	return s.call(ctx, "GetKeyRotationStatus", awsRequest{KeyID: k.ARN}, &k.rotation)
}

func (k *awsKey) isReplica() bool {
	return k.MultiRegion && k.MultiRegionConfiguration.PrimaryKey.ARN != k.ARN
}
