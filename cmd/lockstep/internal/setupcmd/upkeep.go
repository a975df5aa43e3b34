package setupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/outfile"
	"github.com/lockstep-kms/lockstep/internal/yamlfile"
)

// upkeep holds the settings that flags give to every node, in the form of config.yaml.
type upkeep struct {
	Backup struct {
		To string `yaml:"to"`
	} `yaml:"backup"`
	Audit struct {
		RetainSize int64  `yaml:"retain_size"`
		Retain     string `yaml:"retain,omitempty"` // only ever set by hand
	} `yaml:"audit"`

	arnParts `yaml:",inline"`
}

const minRetainSize = 256 << 20 // the default of audit.max_size

var (
	sizePattern = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?([a-z]*)$`)
	sizeUnits   = map[string]float64{"": 1, "b": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
		"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40}
)

func parseRetainSize(s string) (int64, error) {
	if m := sizePattern.FindStringSubmatch(strings.ToLower(s)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64) // An overflow gives infinity.
		if n *= sizeUnits[m[2]]; n >= minRetainSize && n < math.MaxInt64 {
			return int64(n), nil
		}
	}
	return 0, errors.New("specify at least 256MiB, in bytes or with a unit such as MB, MiB, GB, GiB, TB or TiB")
}

func readUpkeep(file string) (u upkeep, _ error) {
	content, err := readText(file)
	if err != nil {
		return u, err
	}

	document, err := yamlfile.Parse(content)
	if err != nil || document.Decode(&u) != nil { // Their errors could quote a token.
		return u, fmt.Errorf("%s does not contain valid settings", file)
	}
	return u, nil
}

// planUpkeep combines --backup-to and --audit-retain-size with the values of earlier runs. It refuses a flag if an
// existing folder would silently go without it.
func (p *plan) planUpkeep(to, size string, arns arnParts) (err error) {
	n := 1
	for ; exists(p.path(operatorFolder, fmt.Sprintf(upkeepFile, n))); n++ {
		if p.upkeep, err = readUpkeep(p.path(operatorFolder, fmt.Sprintf(upkeepFile, n))); err != nil {
			return err
		}
	}
	before, u := p.upkeep, &p.upkeep
	if u.Backup.To, err = p.destination(cmp.Or(to, u.Backup.To)); err != nil {
		return cli.UsageErrorf("--backup-to: %w", err)
	}
	if size != "" {
		if u.Audit.RetainSize, err = parseRetainSize(size); err != nil {
			return cli.UsageErrorf("--audit-retain-size: %w", err)
		}
	}
	if err := p.planARNs(arns); err != nil {
		return err
	}
	p.hasNewUpkeep = u.Backup != before.Backup || u.Audit != before.Audit
	if p.hasNewUpkeep || u.arnParts.String() != before.arnParts.String() {
		p.newUpkeepFile = fmt.Sprintf(upkeepFile, n)
	}
	for _, n := range p.asked {
		if to+size != "" && exists(p.path(n.name)) {
			if err := p.checkKept(n, to != "", size != ""); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkKept compares an existing folder with the flags that were given.
func (p *plan) checkKept(n node, backups, retention bool) error {
	file, to := p.path(n.name, configFile), p.upkeep.Backup.To
	has, err := readUpkeep(file)
	if err != nil {
		return err
	}
	var changes []string
	if backups && has.Backup.To != to {
		changes = append(changes, fmt.Sprintf("set backup.schedule to 24h and backup.to to %q", to))
	}
	if size := p.upkeep.Audit.RetainSize; retention && has.Audit.RetainSize != size {
		changes = append(changes, fmt.Sprintf("set audit.retain_size to %d", size))
	}
	if changes != nil {
		return fmt.Errorf("%s has other settings, and setup never overwrites files. If no node has started yet, "+
			"choose another --out. Otherwise, edit each node's config.yaml: %s. Then repeat this command, install "+
			"the files, and restart and unseal one node at a time", file, strings.Join(changes, ", "))
	}
	file = p.path(n.name, dropInFile)
	if old, err := readText(file); err == nil && backups && !strings.Contains(string(old), writablePath(to)) {
		return fmt.Errorf("%s is for another destination: move it out of that folder, and run this command again", file)
	}
	return nil
}

// rememberUpkeep writes changed values to a new file in the operator's folder.
func (p *plan) rememberUpkeep(dir string) error {
	if p.newUpkeepFile == "" {
		return nil
	}
	content, err := yaml.Marshal(p.upkeep)
	if err != nil {
		return err
	}
	const comment = "# Settings for new nodes. 'lockstep setup' uses the file with the highest number.\n"
	return outfile.Replace(filepath.Join(dir, p.newUpkeepFile), append([]byte(comment), content...), 0o644)
}

// warnOfUpkeep names what the nodes lack. It reads their files, which may have been edited since an earlier run.
func (p *plan) warnOfUpkeep(app *cli.App) {
	var noBackups, noRetention []string
	for _, n := range p.asked {
		u, err := readUpkeep(p.path(n.name, configFile))
		if err != nil {
			app.Say("Warning: " + err.Error())
			continue
		}
		if u.Backup.To == "" {
			noBackups = append(noBackups, n.name)
		}
		if retain, _ := time.ParseDuration(u.Audit.Retain); retain == 0 && u.Audit.RetainSize == 0 {
			noRetention = append(noRetention, n.name)
		}
	}
	if to := p.upkeep.Backup.To; p.usesUnit() && hiddenDir.MatchString(to) { // The nodes may run without systemd.
		app.Say("Warning: lockstep.service cannot keep files in " + to + ", so backups will fail under systemd. " +
			"Use a directory below /mnt or /srv.")
	} else if p.usesUnit() && systemDir.MatchString(to) {
		app.Say("Warning: if " + to + " is on a share that fails, the nodes will not start under systemd. " +
			"Use a directory below /mnt or /srv.")
	}
	if noBackups != nil {
		app.Say("Warning: without --backup-to, no backups are scheduled on " + strings.Join(noBackups, ", ") +
			". For instructions, repeat this command with that flag.")
	}
	if noRetention != nil {
		app.Say("Warning: without --audit-retain-size, the audit log will fill the disk of " +
			strings.Join(noRetention, ", ") + ". For instructions, repeat this command with that flag.")
	}
	if p.hasNewUpkeep && len(p.asked) < len(p.all) {
		app.Say("Warning: the backup and audit settings of the other nodes were not changed.")
	}
}
