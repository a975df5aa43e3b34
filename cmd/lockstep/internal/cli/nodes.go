package cli

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/internal/dial"
	"github.com/lockstep-kms/lockstep/kms"
)

// AskEach asks all addresses at once, without credentials. An address that fails to answer soon has a nil result.
func AskEach[Answer any](ctx context.Context, a *App, addrs []string,
	ask func(*client.Client, context.Context) (*Answer, error)) []*Answer {
	ctx, cancel := dial.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	answers := make([]*Answer, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		if c, err := a.ConnectAnonymously(addr); err == nil {
			wg.Go(func() { answers[i], _ = ask(c, ctx) })
		}
	}
	wg.Wait()
	return answers
}

// explainEmptyNode replaces an empty node's advice to initialize or restore, if another address has the cluster's keys.
// The node cannot know that, and following its advice would roll the cluster back or start a second one.
func (a *App) explainEmptyNode(err error) error {
	failures := []client.NodeError{{Err: err}}
	if all, ok := errors.AsType[*client.Unanswered](err); ok {
		failures = all.Nodes
	}
	var replacements []string
	for _, f := range failures {
		if e, ok := errors.AsType[*client.Error](f.Err); ok && e.Err.Code == kms.CodeNotInitialized {
			replacements = append(replacements, e.Err.Message, "This node is empty and has not joined the cluster, "+
				"whose keys are on other nodes. See 'lockstep doctor'.")
		}
	}
	if len(replacements) == 0 || len(a.Addrs()) == 1 {
		return err
	}
	for _, h := range AskEach(context.Background(), a, a.Addrs(), (*client.Client).Health) {
		if h != nil && h.Initialized {
			return aimedError{err, strings.NewReplacer(replacements...).Replace(err.Error())}
		}
	}
	return err
}
