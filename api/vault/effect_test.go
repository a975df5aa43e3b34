package vault

import (
	"testing"

	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestLaggingNodeLiftsALimit(t *testing.T) {
	c := newCaller(t).atNewestLevel()
	lagging := c.at(servicetest.Options{})
	lagging.node.Lag(true)
	c.send("POST", "kv/config", `{"max_versions":1}`).is(204)
	lagging.send("POST", "kv/config", `{"max_versions":0}`).is(204)
	c.at(servicetest.Options{}).get("kv/config").is(200, `"max_versions":0`)
}

func TestMisspelledSettingIsNamed(t *testing.T) {
	c := newCaller(t).atNewestLevel()
	const body, warning = `{"cas_requierd":true}`, "had no effect: cas_requierd"
	c.send("POST", "kv/config", body).is(200, warning)
	c.send("POST", "kv/metadata/a", body).is(200, warning)
	c.send("PATCH", "kv/metadata/a", body).is(200, warning)
}
