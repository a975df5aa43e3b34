package catalog

import (
	"errors"
	"strconv"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
)

// These are the replicated settings. kms.Settings has what clients know of them: the default and the valid values.
var (
	revocationBound = defineSetting(kms.SettingRevocationBound, time.ParseDuration, kms.MinRevocationBound)
	// SiteAwayAfter is how long a new version waits for a site.
	SiteAwayAfter = defineSetting(kms.SettingSiteAwayAfter, time.ParseDuration, kms.MaxSiteBound)
	// AcknowledgeSites is how many sites must have a new key or secret.
	AcknowledgeSites = defineSetting(kms.SettingAcknowledgeSites, strconv.Atoi, 2)
	// RequireMounts is whether a mount must be enabled before its first secret.
	RequireMounts = defineSetting(kms.SettingRequireMounts, strconv.ParseBool, true)
)

// TypedSetting reads one replicated setting.
type TypedSetting[T any] struct {
	name  string
	parse func(string) (T, error)
	safe  T
}

// defineSetting returns the reader of a setting. A record that cannot be read may have had any value, so safe must be
// the strictest one.
func defineSetting[T any](name string, parse func(string) (T, error), safe T) TypedSetting[T] {
	return TypedSetting[T]{name, parse, safe}
}

// In returns the setting's value in v: the stored one, the default if none is stored, or else the safe one.
func (s TypedSetting[T]) In(v *View) T {
	text := kms.Settings[s.name].Default
	stored, err := v.Setting(s.name)
	if err == nil {
		text, err = kms.Settings[s.name].Form(stored.Value)
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return s.safe
	}
	value, err := s.parse(text)
	if err != nil {
		return s.safe
	}
	return value
}

// Setting returns a stored setting. The error is ErrNotFound if the setting was never written, or CodeUnavailable if
// its record cannot be decrypted.
func (v *View) Setting(name string) (*Setting, error) {
	if s, ok := v.settings.Get(name); ok {
		v.read(fsm.KindSetting, s.Record)
		return s, nil
	}
	return nil, v.missingError(func() fsm.Ref { return v.IDs().Setting(name) })
}

// RevocationBound returns the value of the revocation bound setting, or its default.
func (v *View) RevocationBound() time.Duration {
	v.ReadUnguarded("the cached revocation bound")
	return v.revocationBound
}

// LongestRevocationBound returns the longest bound that may still apply to a lease on any node, including a node that
// has not seen the latest change of the setting. After the setting is lowered, that is the earlier bound until its
// leases have expired. At other times it is the current bound. The argument now is log time in ms.
func (v *View) LongestRevocationBound(now int64) time.Duration {
	const slack = time.Minute // time allowed between timestamping a change and committing it
	s, err := v.Setting(kms.SettingRevocationBound)
	if errors.Is(err, ErrNotFound) || err == nil && s.Longest == "" {
		return v.revocationBound
	}
	if err != nil {
		return kms.MaxRevocationBound
	}
	longest, err := kms.ParseRevocationBound(s.Longest)
	if err != nil {
		return kms.MaxRevocationBound
	}
	if now > s.Changed+(longest+slack).Milliseconds() {
		return v.revocationBound
	}
	return max(v.revocationBound, longest)
}

func (b *builder) putSetting(f *loadedRecord, body *kms.Setting) {
	if f.record.Deleted {
		b.settings.Delete(body.Name)
		return
	}
	b.settings.Set(body.Name, &Setting{Setting: *body, Record: f.ref.ID, Revision: f.record.Revision})
}
