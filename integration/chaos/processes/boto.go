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

// python finds an interpreter that has boto3. It tries the system interpreter too, because other interpreters do not
// see the distribution's packages.
var python = sync.OnceValues(func() (string, error) {
	for _, name := range []string{"python3", "/usr/bin/python3"} {
		if path, err := exec.Command(name, "-I", "-c", "import boto3, sys; print(sys.executable, end='')").Output(); err == nil {
			return string(path), nil
		}
	}
	return "", fmt.Errorf("%w: boto3 is missing; install the package python3-boto3", netns.ErrUnavailable)
})

// boto is a running boto.py process.
type boto struct {
	cmd     *exec.Cmd
	calls   io.Writer // an *os.File, so concurrent writes do not interleave
	count   atomic.Int64
	waiting sync.Map        // maps a call's number to its chan outcome
	alive   context.Context // canceled, with the reason, when the process's output ends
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

// close kills the boto.py process. It returns an error if the process had already exited, because the run would then
// have mistaken the failed calls for unresponsive nodes.
func (b *boto) close() error {
	early := context.Cause(b.alive)
	_ = b.cmd.Process.Kill()
	_ = b.cmd.Wait()
	return early
}
