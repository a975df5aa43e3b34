//go:build linux

package processes

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/lockstep-kms/lockstep/integration/chaos"
	"github.com/lockstep-kms/lockstep/integration/netns"
)

//go:embed boto.py
var botoScript string

// python finds an interpreter that has boto3: a distribution's packages are not seen by others.
var python = sync.OnceValues(func() (string, error) {
	for _, name := range []string{"python3", "/usr/bin/python3"} {
		if path, err := exec.Command(name, "-I", "-c", "import boto3, sys; print(sys.executable, end='')").Output(); err == nil {
			return string(path), nil
		}
	}
	return "", fmt.Errorf("%w: boto3 is missing; install the package python3-boto3", netns.ErrUnavailable)
})

// boto is a process of boto.py.
type boto struct {
	cmd     *exec.Cmd
	calls   io.Writer // a file, so writes do not mix
	count   atomic.Int64
	waiting sync.Map        // the number of a call -> chan outcome
	alive   context.Context // its cause says why not
}

type outcome struct {
	Number  int64
	Failure string
	chaos.AWSAnswer
}

func startBoto(host *netns.Host) (*boto, error) {
	path, err := python()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(path, "-I", "-c", botoScript)
	cmd.Env = []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null"}
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	calls, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	outcomes, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := host.Start(cmd); err != nil {
		return nil, err
	}
	alive, end := context.WithCancelCause(context.Background())
	b := &boto{cmd: cmd, calls: calls, alive: alive}
	go func() { end(b.deliver(json.NewDecoder(outcomes))) }()
	return b, nil
}

func (b *boto) deliver(outcomes *json.Decoder) error {
	for {
		var o outcome
		if err := outcomes.Decode(&o); err != nil {
			return fmt.Errorf("reading from boto3: %w", err)
		}
		if caller, waits := b.waiting.Load(o.Number); waits {
			caller.(chan outcome) <- o
		}
	}
}

// CallAWS implements chaos.AWSClient.
func (b *boto) CallAWS(ctx context.Context, c chaos.AWSCall) (none chaos.AWSAnswer, _ error) {
	number, answered := b.count.Add(1), make(chan outcome, 1)
	b.waiting.Store(number, answered)
	defer b.waiting.Delete(number)
	err := json.NewEncoder(b.calls).Encode(struct {
		Number int64
		chaos.AWSCall
	}{number, c})
	if err != nil {
		return none, err
	}
	select {
	case o := <-answered:
		if o.Failure != "" {
			return none, errors.New(o.Failure)
		}
		return o.AWSAnswer, nil
	case <-b.alive.Done():
		return none, context.Cause(b.alive)
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// close fails if the process ended early, which its callers took for nodes that do not answer.
func (b *boto) close() error {
	early := context.Cause(b.alive)
	_ = b.cmd.Process.Kill()
	_ = b.cmd.Wait()
	return early
}
