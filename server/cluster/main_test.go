package cluster

import (
	"flag"
	"testing"
)

// TestMain runs more tests at once than there are processors, because most of them wait. -parallel overrides it.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8")
	m.Run()
}
