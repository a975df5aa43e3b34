package consensus

import (
	"flag"
	"testing"
)

// TestMain runs more tests in parallel than there are processors, because most tests spend their time waiting. The
// -parallel flag overrides this.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "12")
	m.Run()
}
