package verify

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"sort"
	"strings"
)

const filePrefix = "file:"

func isFile(sink string) bool { return strings.HasPrefix(sink, filePrefix) }

// sinkNames converts a list of configured URLs to the names that records use.
func sinkNames(list string) (names []string) {
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, sinkName(name))
		}
	}
	return names
}

func sinkName(url string) string {
	if isFile(url) || strings.HasPrefix(url, "/") {
		return filePrefix + path.Clean(strings.TrimPrefix(url, filePrefix))
	}
	url, _, _ = strings.Cut(url, "?")
	return strings.ToLower(url)
}

// isStream reports whether the files are a collector's copy.
func (v *verifier) isStream() bool { return len(v.sinks) > 0 && !slices.ContainsFunc(v.sinks, isFile) }

// seeSink notes that a record names a sink, and returns its name.
func (v *verifier) seeSink(url string) string {
	name := sinkName(strings.Clone(url[:min(len(url), maxSinkName)]))
	if i := slices.Index(v.seenSinks, name); i >= 0 {
		return v.seenSinks[i]
	}
	if name != "" && len(v.seenSinks) < maxSinks {
		v.seenSinks = append(v.seenSinks, name)
	}
	return name
}

// unknownSinks returns a remark for each name in Options.Sink that may be mistyped.
func (v *verifier) unknownSinks() (remarks []string) {
	for _, name := range v.sinks {
		if len(v.seenSinks) > 0 && !slices.Contains(v.seenSinks, name) {
			remarks = append(remarks, fmt.Sprintf("--sink has no effect: no record names %q; the records name %s",
				name, strings.Trim(fmt.Sprintf("%q", v.seenSinks), "[]")))
		}
	}
	return remarks
}

func (n *node) claimPrimary(r *record, sink string) {
	if sink != "" {
		n.addClaim(r, &claim{primary: true, sink: n.v.seeSink(sink)})
	}
}

func (n *node) addPrimary(c *claim) {
	if k := len(n.primaries); k == 0 || n.primaries[k-1].run != c.run {
		n.primaries = append(n.primaries[max(0, k-maxOpen):], c)
	}
}

// isAboutTheseFiles reports whether c names the sink that wrote the files. Unless the caller says otherwise, that is
// the node's own sink at the time.
func (n *node) isAboutTheseFiles(c *claim, g *gap) bool {
	if len(n.v.sinks) > 0 {
		return slices.Contains(n.v.sinks, c.sink)
	}
	if !c.signed && slices.ContainsFunc(n.pending, func(p *claim) bool { return p.primary && p.sameSink(c) }) {
		return true // Whoever could forge the one could forge the other.
	}
	i := sort.Search(len(n.primaries), func(i int) bool { return n.primaries[i].seq > c.seq })
	around := n.primaries[max(0, i-1):min(i+1, len(n.primaries))]
	for _, p := range around {
		if p.run == c.run {
			return p.sameSink(c)
		}
	}
	// The run signed nothing, or it is one of releases 1 to 4 and retention has removed its AuditStarted.
	switch {
	case c.removal && isFile(c.sink): // All files have the same retention.
		return true
	case len(around) > 0 || !isFile(c.sink):
		return slices.ContainsFunc(around, c.sameSink)
	case uint64(len(n.Faults)) > n.gapFaults: // The damage may have hit the record that names the sink.
		return true
	}
	if dir, _ := filepath.Abs(filepath.Dir(g.file)); filePrefix+dir == path.Dir(c.sink) {
		return true
	}
	return len(n.removers) == 1 && n.prefix != nil && slices.ContainsFunc(n.prefix.excuses, func(e *claim) bool {
		return e.removal && e.signed && !e.offline && e.sameSink(c)
	})
}
