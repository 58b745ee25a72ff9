package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// stoppable is something that an operator can stop. The scope "pause" means the pause of a job.
type stoppable struct{ scope, name string }

// isNamedBy reports whether an operator who asks to end other may have meant s.
func (s stoppable) isNamedBy(other stoppable) bool {
	matches, _ := path.Match(other.name, s.name)
	return s.scope == other.scope && matches
}

func (s stoppable) covers(e *execution) bool {
	if s.scope == "machine" {
		return stoppable{"machine", e.machine}.isNamedBy(s)
	}
	return s.scope == "all" || s.name == e.spec.Job
}

// belief is a period in which an operator was sure that something is stopped, going by their own requests.
type belief struct {
	owner *operator
	stoppable
	from, until time.Time
}

// request sends a request to random nodes until one gives an answer.
func (o *operator) request(send func(context.Context, *client.Client) error) {
	o.w.waitFor(time.Minute, "an answer to the operator", func() bool {
		err := o.withClient(o.randomRunningNode(), requestTimeout, send)
		return err == nil || model.CodeOf(err) == model.CodeConflict
	})
}

func (o *operator) beginStop(s stoppable, length time.Duration) {
	o.request(func(ctx context.Context, c *client.Client) (err error) {
		if s.scope == "pause" {
			_, err = c.Pause(ctx, s.name, client.WindowOptions{For: length})
		} else {
			_, err = c.BeginMaintenance(ctx, s.scope, s.name, client.MaintenancePlan{For: length})
		}
		return err
	})
}

func (o *operator) endStop(s stoppable, force bool) {
	o.request(func(ctx context.Context, c *client.Client) (err error) {
		if s.scope == "pause" {
			_, err = c.Resume(ctx, s.name, force)
		} else {
			_, err = c.MaintenanceOff(ctx, s.scope, s.name, force)
		}
		return err
	})
}

// Three operators begin, change and end overlapping stops at random, while the leader changes now and then.
func TestStopHoldsWhileItsOwnerBelievesInIt(t *testing.T) {
	var jobs []testJob
	for _, name := range []string{"a", "b"} {
		jobs = append(jobs, testJob{
			name: name, seconds: "*/2", script: commandScript{onSIGTERM: "exit"}, extraYAML: []string{"targets: '*'"},
		})
	}
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runScenario(t, 3, jobs, func(t *testing.T, w *world) {
				beliefs := w.stopThingsAtRandom(rand.New(rand.NewPCG(seed, 0)))

				executions := w.executionsByTarget()
				if len(executions) < 20 {
					t.Errorf("only %d commands ran, want at least 20 between the stops", len(executions))
				}
				for _, e := range executions {
					for _, b := range beliefs {
						if b.covers(e) && e.startedAt.After(b.from) && e.startedAt.Before(b.until) {
							t.Errorf("%s began on %s at %s, while %v was stopped from %s until %s",
								e.run, e.machine, e.startedAt, b.stoppable, b.from, b.until)
						}
					}
				}
			})
		})
	}
}

func (w *world) stopThingsAtRandom(random *rand.Rand) (beliefs []belief) {
	things := []stoppable{{"machine", "m1"}, {"machine", "m*"}, {"job", "a"}, {"pause", "a"}, {"all", ""}}
	var operators []*operator
	for _, name := range []string{"alice", "bob", "carol"} {
		w.operator.request(func(ctx context.Context, c *client.Client) error {
			token, err := c.CreateToken(ctx, name, "operator", 0)
			if err == nil {
				operators = append(operators, &operator{w: w, token: token.Value.Secret})
			}
			return err
		})
	}

	for step := range 80 {
		o, thing := operators[random.IntN(len(operators))], things[random.IntN(len(things))]
		action := random.IntN(10)
		begins, force, sent := action < 3, action == 3, time.Now()
		for i := range beliefs {
			b := &beliefs[i]
			isMeant := b.stoppable == thing || (!begins && b.isNamedBy(thing))
			if isMeant && (b.owner == o || force) && b.until.After(sent) {
				b.until = sent
			}
		}
		if begins {
			length := time.Duration(1+random.IntN(30)) * time.Second
			o.beginStop(thing, length)
			const grace = time.Second // for a command that was already allowed to start
			beliefs = append(beliefs, belief{o, thing, time.Now().Add(grace), sent.Add(length)})
		} else {
			o.endStop(thing, force)
		}
		w.sleep(2 * time.Second)

		if step%30 == 20 {
			leader := w.lastLeader.Load()
			leader.kill(false)
			w.sleep(10 * time.Second)
			leader.start()
			w.sleep(10 * time.Second)
		}
	}
	return beliefs
}
