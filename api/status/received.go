package status

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/api/wire"
	"github.com/lockstep-kms/lockstep/internal/awsenv"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/sitename"
	"github.com/lockstep-kms/lockstep/kms"
)

// This file maps what nodes send to kinds.

// warningKinds has every warning code of this release. Any other code comes from a newer node.
var warningKinds = map[wire.WarningCode]*Kind{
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
	wire.WarningRestarting:           restarting,
	wire.WarningOldPeer:              oldPeer,
}

// WarningCodes returns the warning codes of this release.
func WarningCodes() []wire.WarningCode {
	return slices.Sorted(maps.Keys(warningKinds))
}

var reasons = []*Kind{auditBlocked, clock, digestSplit, disk, belowFloor, noLease, noQuorum, notInitialized,
	quarantined, partition, sealConfig, sealedReason, stopping}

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

func warningsOf(h *wire.HealthAnswer) []wire.NodeWarning {
	if h.Warnings == nil {
		return nil
	}
	return *h.Warnings
}

// limitWarning returns the finding for a node's warning about a limit.
func limitWarning(k *Kind, w wire.NodeWarning) Finding {
	if w.Limit == limits.RecoveryMemory {
		return recoveryMemory.With(w.Text)
	}
	f := k.With(w.Text, followMessage)
	if i := slices.IndexFunc(limits.All, func(l *limits.Limit) bool { return l.Name == w.Limit }); i >= 0 {
		f.Args["remedy"], f.Args["limit"] = limits.All[i].Remedy, w.Limit
	}
	return f
}

func isWarningOf(f Finding, l *limits.Limit) bool { return f.Args["limit"] == l.Name }

// collected returns those findings of a cluster status that a command cannot always find by itself. They keep their
// text. Those about disks and certificates become notices.
func collected(a *kms.ClusterStatusAnswer) (all []Finding) {
	for _, f := range a.Findings {
		var k Kind
		switch f.Check {
		case backupAhead.Check:
			all = append(all, toldAhead.With(f.Text, f.Advice))
			continue
		case told.Check, unreachable.Check:
			if !f.Certificate {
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
		case restarting.Check:
			k = *restarting
		case materialExpiry.Check:
			k = *materialExpiry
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
		all = append(all, Finding{Kind: &k, Subject: f.Node, Args: map[string]string{"message": f.Text}})
	}
	return all
}

// connectionKind returns the kind that the error of a connection indicates, or nil. If other nodes respond, a proxy may
// merely report that this one is down.
func connectionKind(n *Node, othersRespond bool) *Kind {
	says := func(words string) bool { return strings.Contains(n.Error, words) }
	proxyRefuses := says("Forbidden") || says("Proxy Authentication") || says("proxyconnect")
	switch {
	case says("certificate has expired"):
		return expired
	case says("certificate is valid for") || says("any IP SANs") || says("not valid for any names"):
		return wrongHost
	case says("signed by unknown authority"):
		return unknownCA
	case n.Proxied && (proxyRefuses || !othersRespond):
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
