package chaos

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-kms/lockstep/fsm/level"
)

// Schedule is a sequence of faults and operator actions for a cluster. It is plain data, so that a failing schedule can
// be shortened and stored. Its text form has a header and one line per step, and "#" starts a comment:
//
//	seed 16 nodes 3
//	1.2s kill 3
//	40ms delay 1 200
type Schedule struct {
	Seed  uint64 // seeds the configuration, the users and the world's randomness
	Nodes int
	// Upgrade starts the nodes with the previous release. The header then begins with "upgrade".
	Upgrade bool
	// Sites is the number of nodes at each site, such as "2+2+1", or "" for a cluster without sites. In "3+2r" the
	// second site has replicas. The header then ends with "sites 3+2r". In "2/1" the nodes fail in those groups, but
	// have no setting site.
	Sites string
	// Consensus selects bare nodes (see BareNode). The header then begins with "consensus".
	Consensus bool
	Steps     []Step
}

// PreviousLevel is the highest level that the previous release knows.
const PreviousLevel = level.Floor

// firstLevel returns the level at which the cluster is initialized.
func (s Schedule) firstLevel() uint32 {
	if s.Upgrade {
		return PreviousLevel
	}
	return level.Newest
}

// Step is one action in a schedule.
type Step struct {
	After  time.Duration // delay since the previous step
	Action string
	// Node is the number of the node that the action applies to, starting at 1, or 0 if the action needs no node.
	// Schedule.Nodes+1 stands for the spare machine, which may run a replica.
	Node   int
	Amount int // meaning depends on the action
}

// Machines returns the number of machines that a world needs, including one spare.
func (s Schedule) Machines() int { return s.Nodes + 1 }

// actions returns the actions that the schedule's steps can name.
func (s Schedule) actions() map[string]action {
	if s.Consensus {
		return consensusActions()
	}
	return actions
}

func (s Schedule) String() string {
	lines := []string{fmt.Sprintf("seed %d nodes %d", s.Seed, s.Nodes)}
	if s.Upgrade {
		lines[0] = "upgrade " + lines[0]
	}
	if s.Consensus {
		lines[0] = "consensus " + lines[0]
	}
	if s.Sites != "" {
		lines[0] += " sites " + s.Sites
	}
	for _, step := range s.Steps {
		lines = append(lines, step.String())
	}
	return strings.Join(lines, "\n") + "\n"
}

func (s Step) String() string {
	text := fmt.Sprint(s.After, " ", s.Action, " ", s.Node, " ", s.Amount)
	return strings.TrimSuffix(strings.TrimSuffix(text, " 0"), " 0")
}

// Parse parses a schedule in the format of String. The text may also be written by hand.
func Parse(text string) (s Schedule, err error) {
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line, _, _ = strings.Cut(line, "#")
		switch words := strings.Fields(line); {
		case len(words) == 0:
		case s.Nodes == 0:
			s, err = parseHeader(strings.Join(words, " "))
			if err != nil {
				return s, fmt.Errorf("line %d: %w", i+1, err)
			}
		default:
			step, err := parseStep(words, s.Machines(), s.actions())
			if err != nil {
				return s, fmt.Errorf("line %d: %w", i+1, err)
			}
			s.Steps = append(s.Steps, step)
		}
	}
	if s.Nodes == 0 {
		return s, fmt.Errorf("the schedule is empty")
	}
	return s, nil
}

func parseHeader(line string) (s Schedule, err error) {
	line, s.Consensus = strings.CutPrefix(line, "consensus ")
	line, s.Upgrade = strings.CutPrefix(line, "upgrade ")
	line, sites, hasSites := strings.Cut(line, " sites")
	s.Sites = strings.TrimSpace(sites)

	_, err = fmt.Sscanf(line+"\n", "seed %d nodes %d\n", &s.Seed, &s.Nodes)
	hasUsualSize := s.Nodes == 3 || s.Nodes == 5
	switch {
	case err != nil, !hasSites && !hasUsualSize:
		return s, errors.New("a schedule begins like 'seed 1 nodes 3', with 3 or 5 nodes")
	case hasSites && (s.Nodes == 0 || len(places(s.Sites)) != s.Nodes):
		return s, errors.New("sites are given like 'nodes 5 sites 3+2r', with 1 to 3 nodes at each of 2 or 3 sites")
	}
	return s, nil
}

func parseStep(words []string, machines int, actions map[string]action) (s Step, err error) {
	if len(words) < 2 || len(words) > 4 {
		return s, fmt.Errorf("a step is PAUSE ACTION [NODE [AMOUNT]]")
	}
	words = append(words, "0", "0")
	if s.After, err = time.ParseDuration(words[0]); err != nil {
		return s, err
	}
	if s.Action = words[1]; actions[s.Action] == nil {
		return s, fmt.Errorf("there is no action %q", s.Action)
	}
	if s.Node, err = strconv.Atoi(words[2]); err != nil || s.Node < 0 || s.Node > machines {
		return s, fmt.Errorf("there is no node %s", words[2])
	}
	s.Amount, err = strconv.Atoi(words[3])
	return s, err
}

// Shorten removes steps for as long as the schedule still fails. It starts with large groups of steps and ends with
// single steps.
func (s Schedule) Shorten(fails func(Schedule) bool) Schedule {
	for size := len(s.Steps); size > 0; {
		before := len(s.Steps)
		for from := 0; from < len(s.Steps); {
			if shorter := s.without(from, min(from+size, len(s.Steps))); fails(shorter) {
				s = shorter
			} else {
				from += size
			}
		}
		if size > 1 || len(s.Steps) == before {
			size /= 2
		}
	}
	return s
}

// without returns the schedule without the steps in [from, to). The other steps keep their absolute times.
func (s Schedule) without(from, to int) Schedule {
	steps := append(s.Steps[:from:from], s.Steps[to:]...)
	for _, dropped := range s.Steps[from:to] {
		if from < len(steps) {
			steps[from].After += dropped.After
		}
	}
	s.Steps = steps
	return s
}
