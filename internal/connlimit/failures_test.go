package connlimit

import (
	"fmt"
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestSourcesOfFailedHandshakesAreBounded(t *testing.T) {
	p := poolOf(new(1))
	const sources = 3 * maxFailureSources
	for i := range 2 * sources {
		p.failures.add(kms.FailedHandshake{Source: fmt.Sprint(i / 2), Reason: kms.HandshakeClosed})
	}

	counts, latest := p.FailedHandshakes()
	if counts[kms.HandshakeClosed] != 2*sources || len(latest) != maxFailureSources ||
		latest[0].Source != fmt.Sprint(sources-maxFailureSources) {
		t.Errorf("got %v and %d sources from %v on", counts, len(latest), latest[0])
	}
}
