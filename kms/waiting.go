package kms

import "time"

// The settings that keep key material from being used before other sites have it.
const (
	// SettingSiteAwayAfter names the setting that says how long a site must have been away before rotated material is
	// used without it.
	SettingSiteAwayAfter = "site_away_after"
	// SettingAcknowledgeSites names the setting that says how many sites must have a new key, new material or a new
	// version of a secret before it is acknowledged: 1 or 2.
	SettingAcknowledgeSites = "acknowledge_sites"
)

// EventActivateKeyMaterial is the name of the audit event for versions that have stopped waiting for other sites.
const EventActivateKeyMaterial = "ActivateKeyMaterial"

func formSiteAwayAfter(value string) (string, error) {
	d, err := ParseSiteBound(value)
	if err != nil || d < time.Second {
		return "", Errorf(CodeValidation, "The setting %s must be a duration from 1s to 7d, such as 90m, 36h or 3d.",
			SettingSiteAwayAfter)
	}
	return ShortDuration(d), nil
}

func formAcknowledgeSites(value string) (string, error) {
	if value != "1" && value != "2" {
		return "", Errorf(CodeValidation, "The setting %s must be 1 or 2.", SettingAcknowledgeSites)
	}
	return value, nil
}

// Waits reports whether the version only decrypts and verifies, because other sites may not have it yet.
func (m Material) Waits() bool { return m.WaitingSince != 0 }

// Newest returns the key's last version, even if it waits, or the zero Material before the first import.
func (k *Key) Newest() Material {
	if len(k.Materials) == 0 {
		return Material{}
	}
	return k.Materials[len(k.Materials)-1]
}

// WaitingVersions returns the numbers of the versions that wait for other sites, in ascending order.
func (k *Key) WaitingVersions() (versions []int) {
	for i := range k.Materials {
		if m := &k.Materials[i]; m.Waits() {
			versions = append(versions, int(m.Version))
		}
	}
	return versions
}
