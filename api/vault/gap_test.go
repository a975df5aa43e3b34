package vault

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

// rotateAfterFailover returns the number of the key's new version.
func (c caller) rotateAfterFailover(key string) int {
	c.cluster.Advance(time.Minute)
	state, now := c.cluster.State(), c.cluster.Now()
	c.cluster.Commit(&fsm.Txn{ID: servicetest.NewTxnID(), Event: "test", Based: now,
		Writes: []fsm.Write{state.PutFailover(fsm.NextEpoch(now, 1, state.Epoch()))}})
	return c.transit("keys/"+key+"/rotate", "").is(200).version("latest_version")
}

func (r reply) version(name string) int {
	var body struct{ Data map[string]any }
	if err := json.Unmarshal(r.Body.Bytes(), &body); err != nil {
		r.t.Fatal(err)
	}
	return int(body.Data[name].(float64))
}

func TestMinimumInsideAGap(t *testing.T) {
	c := newCaller(t)
	c.transit("keys/k", "").is(200)
	c.transit("keys/k/rotate", "").is(200)
	second := c.transit("encrypt/k", `"plaintext":"eA=="`).is(200).text("data.ciphertext")
	c.transit("keys/k/rotate", "").is(200)
	set := func(asked, want int, warned bool) {
		t.Helper()
		r := c.transit("keys/k/config", `"min_decryption_version":%d,"min_encryption_version":%[1]d`, asked).is(200)
		for _, name := range []string{"min_decryption_version", "min_encryption_version"} {
			got := r.version(name)
			if got != want || strings.Contains(r.Body.String(), fmt.Sprint(name, " ", asked)) != warned {
				t.Errorf("%s %d became %d, want %d: %s", name, asked, got, want, r.Body.String())
			}
		}
	}
	fourth := c.rotateAfterFailover("k")
	set(fourth-2, 2, true)
	set(fourth-2, 2, true)
	c.transit("decrypt/k", `"ciphertext":%q`, second).is(200)
	c.transit("encrypt/k", `"plaintext":"eA==","key_version":%d`, fourth-1).is(400, "no version")
	set(fourth/2, 2, true)
	set(fourth-10, 1, true)
	set(3, 3, false)
	set(4, 4, true)
	set(fourth, fourth, false)

	fifth := c.rotateAfterFailover("k")
	set(fifth-2, 3, true)
	set(fifth-1, fourth, true)
	c.transit("keys/k/config", `"min_decryption_version":%d`, fifth+1).is(400, "above the latest")
}
