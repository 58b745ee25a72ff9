// Package local is the launcher for which this host plays the machines: it starts sp_wrapper here, once per machine, as
// Salt would start it on each of them. It exists for demos, tests and single hosts, and only where the files say
// "launcher: local".
//
// Each machine has a state directory below <base>/<cluster>/, outside any node's data directory, for its lock, journal
// and spool, and an Ed25519 key in place of Salt's. The package owns no goroutine beyond its calls; wrappers are detached
// and live on when the node ends.
package local

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/internal/match"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// startLimit is how many wrappers are being started at a time; each takes some ms of a core until it has detached.
const startLimit = 8

// starting holds as many places for all launches of this host. When a node makes up what was due while it could not start anything, hundreds of
// wrappers at once would take the machine from each other until their time is over, and then be started anew.
var starting = make(chan struct{}, startLimit)

// Options are what a Launcher is made of. All are required.
type Options struct {
	Base     string                        // holds <cluster>/<machine>; see DefaultBase
	Cluster  string                        // UUID
	Machines func() []string               // those that this host plays, in order
	URLs     func(*saltpeter.Job) []string // gateways that the job's wrappers dial
	// Secrets gives what a launch carries: its start token and the pin of the wrapper CA.
	Secrets func(saltpeter.LaunchID) (token, pin string, err error)
	// Key gives what a machine proves itself by in a launch, with a name for that key. Without it, and where it is not ok, this host makes one of its
	// own, which no other host's node knows.
	Key  func(launch saltpeter.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	Node string // whose host this is, for people
	// Withhold names variables of this node's environment that hold secrets: machines don't inherit them.
	Withhold []string
}

// Launcher starts wrappers on this host. It plays the same machines for as long as it is used.
type Launcher struct {
	o      Options
	played func() map[string]bool
}

// New makes a Launcher.
func New(o Options) *Launcher {
	return &Launcher{o: o, played: sync.OnceValue(func() map[string]bool {
		played := map[string]bool{}
		for _, m := range o.Machines() {
			played[m] = true
		}
		return played
	})}
}

// DefaultBase gives the directory below which machines keep their state: the one of all wrappers.
func DefaultBase() string { return fileutil.StateDir(fileutil.WrapperProgram) }

// Resolve gives the machines that a job's expression matches. Those that this host plays are up; others can only come from a
// list, and are among them as with Salt.
func (l *Launcher) Resolve(_ context.Context, job saltpeter.Job, subset []string, _ bool) ([]saltpeter.Resolved, error) {
	machines, err := match.Machines(l.o.Machines(), job.TargetType, job.Targets)
	if err != nil {
		return nil, err
	}
	played := l.played()
	var out []saltpeter.Resolved
	for _, m := range machines {
		if len(subset) == 0 || slices.Contains(subset, m) {
			out = append(out, saltpeter.Resolved{Machine: m, Up: played[m]})
		}
	}
	return out, nil
}

// Ping answers for every machine that this host plays.
func (l *Launcher) Ping(_ context.Context, machines []string) ([]string, error) {
	played := l.played()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !played[m] }), nil
}

// Certain reports that a wrapper was started where Publish gave no error.
func (l *Launcher) Certain() bool { return true }

// Publish starts one wrapper per machine that this host plays, and waits until each has detached. Its error tells of the first
// that could not be started, and how many others could not; it is an Unstarted where there is nothing that could be.
func (l *Launcher) Publish(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) error {
	return l.onEach(ctx, launch.Machines, func(machine string) error { return l.start(ctx, launch, job, machine, window) })
}

// onEach starts something on those of the machines that this host plays.
func (l *Launcher) onEach(ctx context.Context, machines []string, start func(machine string) error) error {
	played := l.played()
	here := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !played[m] })
	never, rest := each(here, start)
	if len(never) > 0 && sleep.For(ctx, replacing) {
		again, more := each(slices.Collect(maps.Keys(never)), start)
		never, rest = again, append(rest, more...)
	}
	if len(never) == 0 {
		return failures(rest)
	}
	return &saltpeter.Unstarted{Why: never, Rest: failures(rest)}
}

// replacing is how long a program may be away while somebody installs another in its place.
const replacing = 300 * time.Millisecond

// each starts something on machines, and gives why it never can on some, by machine, and what else failed.
func each(machines []string, start func(machine string) error) (never map[string]string, rest []error) {
	errs := make([]error, len(machines))
	var g errgroup.Group
	g.SetLimit(startLimit)
	for i, m := range machines {
		g.Go(func() error {
			errs[i] = start(m)
			return nil
		})
	}
	_ = g.Wait() // its errors are in errs
	never = map[string]string{}
	for i, err := range errs {
		if _, ok := errors.AsType[*unusable](err); ok {
			never[machines[i]] = err.Error()
		} else if err != nil {
			rest = append(rest, err)
		}
	}
	return never, rest
}

// failures makes one error of several. It is short however many there are, since it is recorded at every machine of the launch.
func failures(errs []error) error {
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return errs[0]
	}
	return fmt.Errorf("%w (and %d more failed)", errs[0], len(errs)-1)
}

// Place implements scheduler.Prestarter: machines are those of this host.
func (l *Launcher) Place(job *saltpeter.Job) string {
	host, err := os.Hostname()
	if err != nil {
		return ""
	}
	return host + " " + l.o.Base + " " + job.WrapperPath
}

// Judged implements scheduler.Prestarter: names decide here.
func (l *Launcher) Judged(*saltpeter.Job) bool { return false }

// Judge implements scheduler.Prestarter.
func (l *Launcher) Judge(_ context.Context, _ *saltpeter.Job, machines []string) ([]string, error) {
	return machines, nil
}

// Summon implements scheduler.Prestarter.
func (l *Launcher) Summon(ctx context.Context, job *saltpeter.Job, machines []string, spread time.Duration) error {
	return l.onEach(ctx, machines, func(machine string) error { return l.start(ctx, nil, job, machine, spread) })
}

// start starts a wrapper for a launch and its start window, or without one to wait, which dials within that time.
func (l *Launcher) start(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job, machine string, window time.Duration) error {
	select {
	case starting <- struct{}{}:
		defer func() { <-starting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	id := saltpeter.LaunchIDAt(time.Now())
	if launch != nil {
		id = launch.ID
	}
	m, err := l.prepare(id, machine)
	if err != nil {
		return fmt.Errorf("prepare machine %s: %w", machine, err)
	}
	token, pin, err := l.o.Secrets(id)
	if err != nil {
		return err
	}
	mode, own := []string{"wait"}, []string{"--pin", pin, "--place", l.Place(job), "--spread", window.String()}
	if launch != nil {
		mode, own = []string{"launch", "--id", id.String()}, []string{"--token", token, "--pin", pin, "--window", window.String()}
	}
	out, err := bounded.CombinedOutput(l.command(ctx, job.WrapperPath, slices.Concat(mode,
		[]string{"--machine", machine, "--cluster", l.o.Cluster, "--urls", strings.Join(l.o.URLs(job), ",")}, own,
		[]string{"--identity", wire.ProofFileKey, "--key", m.key, "--state", m.state})))
	if err == nil {
		return nil
	}
	if never := l.unusable(job.WrapperPath, err); never != nil {
		return never
	}
	return fmt.Errorf("start %s on %s: %w%s", job.WrapperPath, machine, err, quoteOutput(out))
}

// command is the program that lies at a wrapper's path, as machines run it.
func (l *Launcher) command(ctx context.Context, path string, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, find(path), args...)
	cmd.Env = environment(os.Environ(), l.o.Withhold)
	cmd.Dir = "/"
	return cmd
}

// find gives where a job's wrapper lies: at its path, or, if that is one of the usual ones, at the other or beside this program.
func find(path string) string {
	first, second := saltpeter.WrapperPlaces(path)
	places := []string{first, second}
	if self, err := os.Executable(); err == nil && first != second {
		places = append(places, filepath.Join(filepath.Dir(self), "sp_wrapper"))
	}
	for _, place := range places {
		if _, err := os.Stat(place); !errors.Is(err, fs.ErrNotExist) {
			return place
		}
	}
	return second
}

// environment is what a machine's wrapper inherits: this node's own settings are none of its business.
func environment(all, withhold []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(withhold, name) || strings.HasPrefix(kv, "SALTPETER_") || strings.HasPrefix(kv, "SPCTL_") || strings.HasPrefix(kv, "NOTIFY_SOCKET=") || strings.HasPrefix(kv, "WATCHDOG_")
	})
}

func quoteOutput(out []byte) string {
	text := strings.TrimSpace(string(out))
	if text == "" {
		return ""
	}
	if len(text) > 500 {
		text = text[:500] + "…"
	}
	return ": " + text
}
