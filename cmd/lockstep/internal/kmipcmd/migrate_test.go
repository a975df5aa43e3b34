package kmipcmd

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/api/kmip/ttlv"
)

// oneObject is a connection to a server that responds to every request with the value and state of one object.
type oneObject struct {
	net.Conn
	state   uint32
	pending bytes.Buffer
}

func (c *oneObject) SetDeadline(time.Time) error { return nil }
func (c *oneObject) Read(p []byte) (int, error)  { return c.pending.Read(p) }

func (c *oneObject) Write(p []byte) (int, error) {
	payload := ttlv.ResponsePayload.Of(attribute("State", ttlv.AttributeValue.Enum(c.state)),
		ttlv.OpaqueObject.Of(ttlv.OpaqueDataValue.Bytes([]byte("value"))))
	c.pending.Write(ttlv.ResponseMessage.Of(ttlv.BatchItem.Of(ttlv.ResultStatus.Enum(0), payload)).Encode())
	return len(p), nil
}

func TestMigrationReportsStatesThatDiffer(t *testing.T) {
	for _, tt := range []struct {
		theirs, ours uint32
		want         string
	}{{6, 5, "destroyed []"}, {5, 2, "an earlier copy"}, {0x80000001, 2, "vendor-specific"}} {
		m := migration{from: peer{conn: &oneObject{state: tt.theirs}}, to: peer{conn: &oneObject{state: tt.ours}}}
		o := migrated{ID: "1"}
		if err := m.copy(&o); err != nil || !strings.Contains(fmt.Sprintln(o.Result, o.Problems), tt.want) {
			t.Errorf("states %#x and %#x: %+v, %v", tt.theirs, tt.ours, o, err)
		}
	}
}
