package audit

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// parsed is what the tests of cuts read from a record.
type parsed struct {
	RequestParameters struct {
		First, Second map[string]string
		Tags          []map[string]string
		Last          string
	}
	ResponseElements    map[string]string
	AdditionalEventData struct{ Cut bool }
}

func parse(t *testing.T, r *Record) (got parsed) {
	t.Helper()
	line := r.AppendJSON(nil)
	if err := json.Unmarshal(line, &got); err != nil || len(line) >= maxRecord {
		t.Fatalf("%d bytes: %v", len(line), err)
	}
	return got
}

func TestOneLargeValueHidesNoOtherPair(t *testing.T) {
	context := map[string]string{"a": strings.Repeat("\x01", 2800), "tenant": "7", "z": "last"}
	got := parse(t, &Record{Parameters: []Pair{{Key: "first", Object: context}}})
	if c := got.RequestParameters.First; c["tenant"] != "7" || c["z"] != "last" || len(c["a"]) < 2700 ||
		!strings.HasSuffix(c["a"], "...[cut]") || !got.AdditionalEventData.Cut {
		t.Errorf("%d pairs, marked: %v", len(c), got.AdditionalEventData.Cut)
	}
}

// The contexts are as large as a request's may be, and consist of characters that take six bytes each.
func TestEveryNameOfAContextStays(t *testing.T) {
	for _, size := range []struct{ name, value int }{{3, 1}, {5, 0}, {3, 40}, {20, 20}, {8000, 0}} {
		context := map[string]string{"department": "7"}
		for i := range 8160 / (size.name + size.value + 4) {
			number := string([]rune{rune(i / 1024), rune(i / 32 % 32), rune(i % 32)})
			context[strings.Repeat("\x01", size.name-3)+number] = strings.Repeat("\x01", size.value)
		}
		first, second := Pair{Key: "first", Object: context}, Pair{Key: "second", Object: context}
		last := Texts("last", "x")
		for _, parameters := range [][]Pair{{first, last[0]}, {first, second, last[0]}} {
			got := parse(t, &Record{Parameters: parameters, Response: last})
			p := got.RequestParameters
			// No record has room for the thousands of names of two such contexts. Their readable names stay.
			two := len(parameters) == 3
			if len(p.First) != len(context) && !(two && len(context) > 500) || p.First["department"] != "7" ||
				two && p.Second["department"] != "7" ||
				p.Last != "x" || got.ResponseElements["last"] != "x" {
				t.Errorf("%+v: %d and %d of %d pairs, then %q", size, len(p.First), len(p.Second), len(context), p.Last)
			}
			if whole := fmt.Sprint(p.First) == fmt.Sprint(context); whole == got.AdditionalEventData.Cut {
				t.Errorf("%+v: whole and marked are both %v", size, whole)
			}
		}
	}
}

func TestLongTagsHideNoOtherTag(t *testing.T) {
	var tags []Pair
	for i := range 50 {
		tags = append(tags, Members("", Texts("tagKey", fmt.Sprint(i), "tagValue", strings.Repeat("€", 256))...))
	}
	got := parse(t, &Record{Parameters: []Pair{Entries("tags", tags)}})
	if all := got.RequestParameters.Tags; len(all) != 50 || all[49]["tagKey"] != "49" || !got.AdditionalEventData.Cut {
		t.Errorf("%d tags, marked: %v", len(all), got.AdditionalEventData.Cut)
	}
}

func TestEveryCutIsMarked(t *testing.T) {
	long := strings.Repeat("x", maxDocument+1)
	for name, r := range map[string]*Record{
		"user agent": {UserAgent: long}, "error": {ErrorMessage: long}, "user": {Identity: Identity{UserName: long}},
		"text": {Details: Texts("a", long)}, "policy": {Details: []Pair{Document("a", long)}},
		"list": {Details: []Pair{List("a", strings.Split(long, ""))}}, "resources": {Resources: make([]Resource, 3)},
	} {
		if !parse(t, r).AdditionalEventData.Cut {
			t.Errorf("%s is cut without a mark", name)
		}
	}
	if parse(t, &Record{UserAgent: long[:maxText-len("...[cut]")] + "...[cut]"}).AdditionalEventData.Cut {
		t.Error("a whole record is marked")
	}
}
