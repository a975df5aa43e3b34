package operator

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/audit"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
)

func bindSettingHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpGetSetting] = gate.Read(nil, getSetting)
	all[kms.OpPutSetting] = gate.Write(nil, putSetting, replaySetting, gate.AuditResponse(settingAudit))
}

func settingAudit(_ *gate.Request, a *kms.SettingAnswer) []audit.Pair {
	return audit.Texts("name", a.Name, "value", a.Value)
}

func parseSettingName(r *gate.Request, member, name string) error {
	if _, known := kms.Settings[name]; !known {
		return kms.Errorf(kms.CodeNotFound, "There is no setting %s. Available settings: %s.",
			kms.Printable(name), strings.Join(slices.Sorted(maps.Keys(kms.Settings)), ", "))
	}
	r.Note(member, name)
	return nil
}

func parseSettingValue(r *gate.Request, member, value string) error {
	r.Note(member, kms.Printable(value))
	s, known := kms.Settings[r.Call.Request.(*kms.PutSettingRequest).Name]
	if !known {
		return nil // parseSettingName rejects the unknown name.
	}
	_, err := s.Form(value)
	return err
}

func getSetting(r *gate.Request, q *kms.SettingRequest) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	s, err := r.View.Setting(q.Name)
	if errors.Is(err, catalog.ErrNotFound) {
		return &kms.SettingAnswer{Name: q.Name, Value: kms.Settings[q.Name].Default}, nil
	}
	if err != nil {
		return nil, err
	}
	return &kms.SettingAnswer{Name: s.Name, Value: s.Value}, nil
}

// putSetting writes a setting. It also overwrites a setting whose record is unreadable.
func putSetting(r *gate.Request, q *kms.PutSettingRequest) (*gate.Change, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	value, err := kms.Settings[q.Name].Form(q.Value)
	if err != nil {
		return nil, err
	}
	if q.Name == kms.SettingAcknowledgeSites && value == "2" && r.Sites().Count() < 2 {
		return nil, kms.Errorf(kms.CodeInvalidState, "The cluster has no second site that could acknowledge keys and "+
			"secrets. First add nodes whose site setting names another site.")
	}
	ref := r.View.IDs().Setting(q.Name)
	c := &gate.Change{Event: "setting.changed"}
	s := &kms.Setting{Schema: 1, Name: q.Name, Value: value}
	if s.Name == kms.SettingRevocationBound {
		s.Changed = r.LogNow()
		s.Longest = kms.ShortDuration(r.View.LongestRevocationBound(s.Changed))
	}
	c.Answer = &kms.SettingAnswer{Name: s.Name, Value: s.Value}
	return c, c.Put(r, ref, s)
}

func replaySetting(r *gate.Request, rs *gate.Records) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	s, err := gate.Record[kms.Setting](rs, fsm.KindSetting)
	if err != nil {
		return nil, err
	}
	return &kms.SettingAnswer{Name: s.Name, Value: s.Value}, nil
}
