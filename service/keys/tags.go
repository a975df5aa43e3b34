package keys

import (
	"maps"
	"slices"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/catalog"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
	"github.com/lockstep-kms/lockstep/service/validate"
)

func tagHandlers(all map[*kms.Operation]*gate.Handler) {
	all[kms.OpTagResource] = gate.Write(nil, tagResource, gate.Replay(replayedKey, gate.EmptyResponse))
	all[kms.OpUntagResource] = gate.Write(nil, untagResource, gate.Replay(replayedKey, gate.EmptyResponse))
	all[kms.OpListResourceTags] = gate.Read(checkKeyList("Page50"), listTags)
	all[kms.OpGetResources] = gate.Read(checkGetResources, getResources)
}

// checkKeyList returns the validator for a listing that uses the shared KeyListRequest message. shape names the
// validate.Shape that holds the listing's maximum page size.
func checkKeyList(shape string) func(*gate.Request, *kms.KeyListRequest) error {
	return func(r *gate.Request, q *kms.KeyListRequest) error {
		if q.Limit != 0 {
			r.NoteInt("limit", q.Limit)
		}
		r.Note("marker", q.Marker)
		if q.Limit == 0 {
			return nil
		}
		return validate.Named(shape).CheckNumber("limit", q.Limit)
	}
}

func tagResource(r *gate.Request, q *kms.TagResourceRequest) (*gate.Change, error) {
	return setTags(r, "key.tagged", func(tags map[string]string) { maps.Copy(tags, q.Tags) })
}

// setTags calls edit on a copy of a key's tags and writes the result.
func setTags(r *gate.Request, event string, edit func(map[string]string)) (*gate.Change, error) {
	k, c, err := beginKeyChange(r, event)
	if err != nil {
		return nil, err
	}
	changed := k.Key
	changed.Tags = map[string]string{}
	maps.Copy(changed.Tags, k.Tags)
	edit(changed.Tags)
	if len(changed.Tags) > gate.MaxTags {
		return nil, kms.Errorf(kms.CodeInvalidTag, "Too many tags")
	}
	if err := gate.CheckTagKeyCase(changed.Tags); err != nil {
		return nil, err
	}
	c.Answer = &kms.Empty{}
	return finishKeyChange(r, c, &changed)
}

func untagResource(r *gate.Request, q *kms.UntagResourceRequest) (*gate.Change, error) {
	return setTags(r, "key.untagged", func(tags map[string]string) {
		for _, key := range q.TagKeys {
			delete(tags, key)
		}
	})
}

func listTags(r *gate.Request, q *kms.KeyListRequest) (any, error) {
	k, err := r.UseKey(r.Key, r.Op.Action, nil)
	if err != nil {
		return nil, err
	}
	p, err := paging.Of(r, q.Marker, q.Limit, 50)
	if err != nil {
		return nil, err
	}
	tags := slices.DeleteFunc(sortedTags(k), func(t kms.Tag) bool { return t.Key <= p.After })
	shown, next := paging.Cut(p, tags, func(t kms.Tag) string { return t.Key })
	return &kms.ListResourceTagsAnswer{Tags: shown, NextMarker: next}, nil
}

// sortedTags returns a key's tags, sorted by name.
func sortedTags(k *catalog.Key) []kms.Tag {
	return paging.Each(slices.Sorted(maps.Keys(k.Tags)), func(name string) kms.Tag { return kms.Tag{Key: name, Value: k.Tags[name]} })
}
