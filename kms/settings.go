package kms

import "time"

// Settings lists the replicated settings by name. Default is a setting's value until it is changed. Form converts a
// value to its stored form, or returns a CodeValidation error if the value is invalid.
var Settings = map[string]struct {
	Default string
	Form    func(value string) (string, error)
}{
	SettingRevocationBound: {ShortDuration(DefaultRevocationBound), func(value string) (string, error) {
		d, err := ParseRevocationBound(value)
		return ShortDuration(d), err
	}},
	SettingSiteAwayAfter:    {"1h", formSiteAwayAfter},
	SettingAcknowledgeSites: {"1", formAcknowledgeSites},
	SettingRequireMounts:    {"false", formRequireMounts},
}

// SettingRevocationBound names the setting that limits how long a node may keep honouring revoked permissions after it
// loses contact with the leader. Its value is a Go duration.
const SettingRevocationBound = "revocation_bound"

// The default and the limits of the revocation bound.
const (
	DefaultRevocationBound = time.Minute
	MinRevocationBound     = time.Second
	MaxRevocationBound     = time.Hour
)

// ParseRevocationBound parses a value of SettingRevocationBound. An invalid value yields a CodeValidation error.
func ParseRevocationBound(value string) (time.Duration, error) {
	d, err := time.ParseDuration(value)
	if err != nil || d < MinRevocationBound || d > MaxRevocationBound {
		return 0, Errorf(CodeValidation, "The setting %s must be a duration from %s to %s, such as 90s.",
			SettingRevocationBound, ShortDuration(MinRevocationBound), ShortDuration(MaxRevocationBound))
	}
	return d, nil
}

// ShortDuration formats d as time.Duration does, without trailing zero units: 1h, 1m30s, 500ms.
func ShortDuration(d time.Duration) string {
	s := d.String()
	if d >= time.Minute && d%time.Minute == 0 {
		s = s[:len(s)-len("0s")]
	}
	if d >= time.Hour && d%time.Hour == 0 {
		s = s[:len(s)-len("0m")]
	}
	return s
}
