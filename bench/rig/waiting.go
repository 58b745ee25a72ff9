package rig

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/scheduler"
)

const (
	waitingPlace = "bench"
	// waitingBeat is how often a wrapper that waits says that it is there: nothing is handed to one that is silent for 10 s.
	waitingBeat = 4 * time.Second
	// waitingDials are how many of them connect at a time.
	waitingDials = 64
)

// ringing is a launcher whose machines all have a wrapper that waits. Who comes to it all the same is counted.
type ringing struct{ launcher }

var _ scheduler.Prestarter = ringing{}

func (ringing) Place(*saltpeter.Job) string { return waitingPlace }

func (ringing) Summon(context.Context, *saltpeter.Job, []string, time.Duration) error { return nil }

func (ringing) Judged(*saltpeter.Job) bool { return false }

func (ringing) Judge(_ context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return machines, nil
}

// Publish implements scheduler.Launcher.
func (r ringing) Publish(_ context.Context, launch *saltpeter.Launch, _ *saltpeter.Job, _ time.Duration) error {
	r.n.unhanded.Add(int64(len(launch.Machines)))
	return nil
}

// waiter is a played wrapper that waits, and whose commands end at once.
type waiter struct {
	*peer
	machine string
	mu      sync.Mutex // of what is written

	runs    map[int]*handed // by ordinal; the reader's, as what follows
	next    int
	started map[string]bool // runs
	late    []time.Duration // from the scheduled second to the grant
	doubled int
}

type handed struct {
	ask  wire.Message
	run  string
	tick int64
}

// Taken is what wrappers that wait have taken.
type Taken struct {
	Starts, Doubled int
	P50, P99, Last  time.Duration // from the scheduled second to the grant
	Failed          int64
	Trouble         string
}

// await has a wrapper wait on each of the machines m-0 … m-(machines-1).
func (f *fleet) await(machines int) (any, error) {
	f.waiters = make([]*waiter, machines)
	g, ctx := errgroup.WithContext(f.ctx)
	g.SetLimit(waitingDials)
	for i := range f.waiters {
		g.Go(func() (err error) {
			f.waiters[i], err = f.awaitOne(ctx, Machine(i))
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	for _, w := range f.waiters {
		f.all.Go(func() {
			if err := w.take(); f.ctx.Err() == nil {
				f.note(fmt.Errorf("%s: %w", w.machine, err))
			}
		})
	}
	f.all.Go(f.beatAll)
	return nil, nil
}

func (f *fleet) awaitOne(ctx context.Context, machine string) (*waiter, error) {
	p, err := dial(ctx, f.next(), f.tls)
	if err != nil {
		return nil, err
	}
	w := &waiter{peer: p, machine: machine, runs: make(map[int]*handed), started: make(map[string]bool)}
	ch, err := p.want(wire.TypeChallenge)
	if err != nil {
		return w, err
	}
	state := p.tls.ConnectionState()
	exporter, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
	if err != nil {
		return w, err
	}
	return w, p.ask(&wire.Message{Type: wire.TypeWait, Version: wire.Version, Machine: machine, BootID: "boot-" + machine, Host: machine, Build: "bench",
		Place: waitingPlace, Proof: &wire.Proof{Kind: wire.ProofFileKey, Key: wire.Bytes(f.key.Public().(ed25519.PublicKey)),
			Signature: ed25519.Sign(f.key, wire.WaitTranscript(f.spec.Cluster, machine, ch.Challenge, exporter))}}, wire.TypeRuns)
}

// beatAll spreads the heartbeats over their time.
func (f *fleet) beatAll() {
	for n := uint64(1); f.ctx.Err() == nil; n++ {
		for i, w := range f.waiters {
			if i%100 == 0 {
				select {
				case <-time.After(waitingBeat * 100 / time.Duration(len(f.waiters))):
				case <-f.ctx.Done():
					return
				}
			}
			if err := w.say(&wire.Message{Type: wire.TypeBeat, N: n}); err != nil && f.ctx.Err() == nil {
				f.note(fmt.Errorf("beat: %w", err))
			}
		}
	}
}

func (w *waiter) say(m *wire.Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.send(m)
}

// take does what the node says until the connection ends, which its error says.
func (w *waiter) take() error {
	for {
		m, err := w.read()
		if err != nil {
			return err
		}
		switch m.Type {
		case wire.TypeLaunch:
			err = w.launched(m)
		case wire.TypeGrant:
			err = w.granted(m.Run)
		case wire.TypeRetry:
			err = w.again(m)
		case wire.TypeRefused:
			err = fmt.Errorf("%w: %s", errProtocol, m.Text)
		case wire.TypeAck:
			if m.Ended {
				delete(w.runs, m.Run)
			}
		default: // heartbeats
		}
		if err != nil {
			return err
		}
	}
}

// launched asks to start each run.
func (w *waiter) launched(m *wire.Message) error {
	for _, e := range m.Runs {
		_, second, _ := strings.Cut(e.Run, "_")
		tick, err := strconv.ParseInt(second, 10, 64)
		if err != nil {
			return fmt.Errorf("%w: run %s", errProtocol, e.Run)
		}
		nonce := make([]byte, len(saltpeter.Nonce{}))
		_, _ = rand.Read(nonce) // never fails
		h := &handed{run: e.Run, tick: tick, ask: wire.Message{Type: wire.TypeStart, Run: w.next, Ask: 1, Launch: m.Launch, RunNum: e.RunNum, Target: e.Target, Nonce: nonce}}
		w.runs[w.next] = h
		w.next++
		if err := w.say(&h.ask); err != nil {
			return err
		}
	}
	return nil
}

func (w *waiter) granted(run int) error {
	h := w.runs[run]
	if h == nil {
		return fmt.Errorf("%w: a grant for run %d", errProtocol, run)
	}
	if w.started[h.run] {
		w.doubled++
	}
	w.started[h.run] = true
	w.late = append(w.late, time.Since(time.Unix(h.tick, 0)))
	return errors.Join(w.say(&wire.Message{Type: wire.TypeStarted, Run: run, PID: 1}),
		w.say(&wire.Message{Type: wire.TypeResult, Run: run, Seq: 1, Cause: wire.CauseExit}))
}

// again asks once more, after the pause that a busy node wants. Nobody else is served meanwhile: it is one machine.
func (w *waiter) again(m *wire.Message) error {
	h := w.runs[m.Run]
	if h == nil {
		return nil
	}
	time.Sleep(time.Duration(m.AfterMS) * time.Millisecond)
	h.ask.Ask++
	return w.say(&h.ask)
}

// taken ends the waiting and tells what came of it.
func (f *fleet) taken() (any, error) {
	f.cancel()
	for _, w := range f.waiters {
		_ = w.conn.Close() // its reader ends
	}
	f.all.Wait()
	var out Taken
	var late []time.Duration
	for _, w := range f.waiters {
		out.Starts, out.Doubled = out.Starts+len(w.started), out.Doubled+w.doubled
		late = append(late, w.late...)
	}
	if len(late) > 0 {
		slices.Sort(late)
		out.P50, out.P99, out.Last = late[len(late)/2], late[len(late)*99/100], late[len(late)-1]
	}
	l := f.counts()
	out.Failed, out.Trouble = l.Failed, l.Trouble
	return out, nil
}
