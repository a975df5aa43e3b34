package chaos

import (
	"context"
	"testing"
)

// fixedAnswerWorld is a World whose AWS door always gives the same response.
type fixedAnswerWorld struct {
	World
	answer AWSAnswer
}

func (w fixedAnswerWorld) CallAWS(context.Context, AWSCall) (AWSAnswer, error) { return w.answer, nil }

func TestWhatAnAnswerOfTheAWSDoorObligesTo(t *testing.T) {
	type duties struct{ trail, mayBeCounted, internal bool }
	for _, c := range []struct {
		answer AWSAnswer
		want   duties
	}{
		{AWSAnswer{}, duties{trail: true}},
		{AWSAnswer{Error: "AccessDeniedException"}, duties{trail: true}},
		{AWSAnswer{Error: "InvalidSignatureException"}, duties{trail: true, mayBeCounted: true}},
		{AWSAnswer{Error: "DependencyTimeoutException", Message: "The node is sealed."}, duties{trail: true, mayBeCounted: true}},
		{AWSAnswer{Error: "DependencyTimeoutException", Message: "The node cannot write its audit records."}, duties{}},
		{AWSAnswer{Error: "KMSInternalException"}, duties{trail: true, mayBeCounted: true, internal: true}},
	} {
		r := &run{world: fixedAnswerWorld{answer: c.answer}, counts: map[string]int{}}
		// The outcome is checked in the history.
		_, _ = r.callAWS(t.Context(), &node{}, &identity{}, "Encrypt", AWSMessage{})
		noted := r.history.Answers
		got := duties{len(noted) == 1, len(noted) == 1 && noted[0].MaybeUnauthenticated, r.history.InternalError != ""}
		if got != c.want {
			t.Errorf("%s %q: %+v, want %+v", c.answer.Error, c.answer.Message, got, c.want)
		}
	}
}
