package status

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/phrase"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file maps what nodes of any release send to kinds.

// warningKinds has every warning code of this release. Any other code comes from a newer node.
var warningKinds = map[wire.WarningCode]*Kind{
	"":                            told,
	wire.WarningQuarantined:       toldQuarantined,
	wire.WarningDigestSplit:       toldDigestSplit,
	wire.WarningMembership:        toldMembership,
	wire.WarningNotJoined:         toldNotJoined,
	wire.WarningReceivingSnapshot: toldReceiving,
	wire.WarningCutOff:            toldCutOff,
	wire.WarningScheduleHeld:      scheduleHeld,
	wire.WarningTimeAhead:         timeAhead,
	wire.WarningPeersIncomplete:   peersIncomplete,
	wire.WarningTLSReload:         tlsReload,
	wire.WarningCertificateExpiry: toldCertificate,
	wire.WarningRegionMissing:     regionMissing,
	wire.WarningMemoryLow:         memoryFull,
	wire.WarningAccountFull:       someAccountFull,
	wire.WarningKMIPClientExpiry:  toldKMIPClient,
	wire.WarningAuditDegraded:     auditDegraded,
	wire.WarningLeftBehind:        toldLeftBehind,
	wire.WarningOpenItems:         openItems,
	wire.WarningNotCompared:       notCompared,
	wire.WarningLimitNear:         limitNear,
	wire.WarningLimitReminder:     limitReminder,
	wire.WarningLimitReached:      limitReached,
	wire.WarningDataDirMissing:    dataDirMissing,
	wire.WarningWritesStalled:     stalled,

	wire.WarningConnectionsAbandoned: connectionsAbandoned,
	wire.WarningPartition:            toldPartition,
	wire.WarningConfigInvalid:        configInvalid,
}

// WarningCodes returns the warning codes of this release.
func WarningCodes() []wire.WarningCode {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(warningKinds)), func(c wire.WarningCode) bool { return c == "" })
}

var reasons = []*Kind{auditBlocked, clock, digestSplit, disk, noLease, noQuorum, notInitialized, quarantined,
	partition, sealConfig, sealedReason, stopping}

// reasonKind returns the kind for the reason in a health response.
func reasonKind(code string) *Kind {
	if i := slices.IndexFunc(reasons, func(k *Kind) bool { return k.Check == code }); i >= 0 {
		return reasons[i]
	}
	return &Kind{Check: code, Text: "{node}: " + code, Advice: followMessage, topic: unknownReason}
}

// ReasonAdvice returns the advice for the reason in a health response, or "" if it has none.
func ReasonAdvice(code string) string {
	if k := reasonKind(code); k.topic != unknownReason {
		return k.With("", "", sitename.Rejoin("SITE")).Advice()
	}
	return ""
}

// warningsOf returns the warnings of a node of any release.
func warningsOf(h *wire.HealthAnswer) []wire.NodeWarning {
	if h.Warnings == nil || len(*h.Warnings) == 0 {
		return legacyWarnings(h.Warning)
	}
	return *h.Warnings
}

// legacyWarnings splits the single text that nodes of releases 1 to 4 send. An unknown part gets an empty code.
func legacyWarnings(text string) (all []wire.NodeWarning) {
	if text == "" {
		return nil
	}
	for part := range strings.SplitSeq(text, "; ") {
		code := legacyCode(part)
		if last := len(all) - 1; code == "" && last >= 0 && all[last].Code == "" {
			all[last].Text += "; " + part // Some warnings contain the separator.
			continue
		}
		all = append(all, wire.NodeWarning{Code: code, Text: part})
	}
	return all
}

func legacyCode(text string) wire.WarningCode {
	switch {
	case strings.HasPrefix(text, phrase.CutOff):
		return wire.WarningCutOff
	case strings.HasPrefix(text, phrase.MemoryLow):
		return wire.WarningMemoryLow
	case strings.HasPrefix(text, phrase.AccountFull):
		return wire.WarningAccountFull
	case strings.HasPrefix(text, phrase.KMIPCertificate):
		return wire.WarningKMIPClientExpiry
	case strings.Contains(text, phrase.CertificateExpired), strings.Contains(text, phrase.CertificateExpiring):
		return wire.WarningCertificateExpiry
	}
	return ""
}

// limitWarning returns the finding for a node's warning about a limit. The texts of those warnings never change.
func limitWarning(k *Kind, text string) Finding {
	if i := slices.IndexFunc(limits.All, func(l *limits.Limit) bool { return l.Warning() == text }); i >= 0 {
		return k.With(text, limits.All[i].Remedy)
	}
	if strings.HasPrefix(text, phrase.RecoveryMemory) {
		return recoveryMemory.With(text)
	}
	return k.With(text, followMessage)
}

func isWarningOf(f Finding, l *limits.Limit) bool { return f.Args["message"] == l.Warning() }

// collected returns those findings of a cluster status that a command cannot always find by itself. They keep their
// text. Those about disks and certificates become notices.
func collected(a *kms.ClusterStatusAnswer) (all []Finding) {
	for _, f := range a.Findings {
		node, _, _ := strings.Cut(f.Text, ": ")
		var k Kind
		switch f.Check {
		case backupAhead.Check:
			all = append(all, toldAhead.With(f.Text, f.Advice))
			continue
		case told.Check, unreachable.Check:
			if f.Advice != phrase.RenewCertificate {
				continue
			}
			fallthrough
		case certificate.Check, certificateNotice.Check:
			k = *certificateNotice
		case space.Check, spaceNotice.Check:
			k = *spaceNotice
		case kmipNotice.Check:
			k = *kmipNotice
		case peerNetwork.Check:
			k = *peerNetwork
		case dataDirMissing.Check:
			k = *dataDirMissing
		case stalled.Check:
			k = *stalled
		case inodes.Check:
			k = *inodes
		case inodesNotice.Check:
			k = *inodesNotice
		case throttled.Check:
			k = *throttled
		case settingDiffers.Check:
			k = *settingDiffers
		case foreignARNs.Check:
			k = *foreignARNs
		default:
			continue
		}

		k.Text = "{message}"
		all = append(all, Finding{Kind: &k, Subject: node, Args: map[string]string{"message": f.Text}})
	}
	return all
}

// GrowthGaps returns the entries of a cluster status's Unchecked, which are only text, that are about disk growth.
func GrowthGaps(unchecked []string) []string {
	return slices.DeleteFunc(slices.Clone(unchecked), func(s string) bool { return !strings.Contains(s, diskGrowth) })
}

// IsStillMeasuring reports whether an entry of Unchecked ends by itself.
func IsStillMeasuring(gap string) bool { return strings.HasSuffix(gap, needsUptime) }

// connectionKind returns the kind that the error of a connection indicates, or nil. If other nodes respond, a proxy may
// merely report that this one is down.
func connectionKind(err string, othersRespond bool) *Kind {
	says := func(words string) bool { return strings.Contains(err, words) }
	proxyRefuses := says("Forbidden") || says("Proxy Authentication") || says("proxyconnect")
	switch {
	case says("certificate has expired"):
		return expired
	case says("certificate is valid for") || says("any IP SANs") || says("not valid for any names"):
		return wrongHost
	case says("signed by unknown authority"):
		return unknownCA
	case says("NO_PROXY") && (proxyRefuses || !othersRespond):
		return proxy
	}
	return nil
}

// certificateHosts returns the names that a certificate has, by the error of a connection to another name.
func certificateHosts(err string) []string {
	_, hosts, _ := strings.Cut(err, "certificate is valid for ")
	hosts, _, _ = strings.Cut(hosts, ", not ")
	return strings.Split(hosts, ", ")
}

// answeringPeer returns the node that answered in place of an unreachable peer, or "".
func answeringPeer(p wire.UnreachablePeer) string {
	_, name, _ := strings.Cut(p.Error, `the peer's certificate names node "`)
	name, _, _ = strings.Cut(name, `"`)
	return name
}

// JudgeConfig adds the findings for the warnings of a stopped node's configuration.
func (r *Report) JudgeConfig(warnings []string) {
	for _, text := range warnings {
		switch {
		case strings.Contains(text, awsenv.ProfileIgnored): // The destination in use may be the intended one.
			r.Warn(ConfigReminder, text)
		case strings.Contains(text, "certificate"):
			r.Warn(certificateFile, text)
		default:
			r.Warn(configuration, text)
		}
	}
}
