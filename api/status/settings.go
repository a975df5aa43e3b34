package status

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/kms"
)

const settingsOf = "the settings of "

// judgeSettings reminds of each setting that differs among the nodes that report it.
func (r *Report) judgeSettings(members []kms.Member, reports map[string]*nodeReport) {
	nodes := map[string]map[string][]string{} // by setting and value
	var unknown []string
	for _, m := range members {
		if reports[m.Name] == nil || reports[m.Name].Settings == nil {
			unknown = append(unknown, m.Name)
			continue
		}
		for name, value := range reports[m.Name].Settings {
			if nodes[name] == nil {
				nodes[name] = map[string][]string{}
			}
			nodes[name][value] = append(nodes[name][value], m.Name)
		}
	}

	if len(unknown) > 0 && len(nodes) > 0 {
		r.Skip(settingsOf+strings.Join(unknown, ", "), "only unsealed nodes of the same release report them")
		r.tagSkipped(len(r.Unchecked)-1, topicSettings)
	}

	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		var groups []string
		for _, value := range slices.Sorted(maps.Keys(nodes[name])) {
			groups = append(groups, value+" on "+strings.Join(nodes[name][value], ", "))
		}
		if len(groups) > 1 && name != "partition" { // The nodes warn of that, which must not be rolled out.
			r.Warn(settingDiffers, name, strings.Join(groups, "; "))
		}
	}
}

// CollectSettings adds the findings of a cluster status about settings.
func (r *Report) CollectSettings(a *kms.ClusterStatusAnswer) {
	for _, f := range collected(a) {
		if f.is(settingDiffers, foreignARNs) {
			r.warnOnce(f)
		}
	}
	r.collectSkipped(a, topicSettings)
}
