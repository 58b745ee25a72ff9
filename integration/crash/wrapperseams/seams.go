// Package wrapperseams adds crash points to the wrapper, in builds with the tag crashpoints. Each point has a ".before"
// and an ".after" variant:
//
//	claim    the start message is sent
//	grant    a grant is delivered to the session
//	journal  the journal entry is written
//	exec     the suspended child process is released
//	result   the result message is sent
//
// These environment variables control the points:
//
//   - SP_CRASHPOINT arms one point, in the format of package point.
//   - SP_CRASHLOG names a file to which the wrapper appends "name n action pid" just before it acts.
//   - SP_CRASHARM names a file with a setting for standby wrappers, which can't be armed at startup. The first wrapper
//     that reaches the point claims the file, and logs that in a file with the same name plus "ed".
//   - SP_INIT_START replaces the start time of PID 1 in the wrapper's messages, which simulates a boot.
//
// The package starts no goroutines.
package wrapperseams

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/integration/crash/point"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper"
)

// Install returns parts with crash points added to the dialer, the journal and the executor.
func Install(parts wrapper.Dependencies) wrapper.Dependencies {
	inj := newInjector(os.Getenv("SP_CRASHPOINT"), os.Getenv("SP_CRASHLOG"))
	inj.armPath = os.Getenv("SP_CRASHARM")
	parts.Dialer = crashDialer{parts.Dialer, inj}
	parts.Journal = crashJournal{parts.Journal, inj}
	parts.Executor = crashExecutor{parts.Executor, inj}
	return parts
}

// injector holds the armed crash point, and kills or stops the process when it is reached.
type injector struct {
	logPath string
	armPath string

	mu    sync.Mutex
	point point.Point
}

// newInjector returns an injector that is armed with setting. An invalid setting arms nothing, and the harness notices
// that the point is never hit.
func newInjector(setting, logPath string) *injector {
	p, _ := point.Parse(setting)
	return &injector{logPath: logPath, point: p}
}

// hit records that the process has reached the named point. If the armed point fires, hit kills or stops the process.
func (inj *injector) hit(name string) {
	if inj.armPath != "" {
		inj = inj.claimArmFile(name)
	}
	inj.mu.Lock()
	fires := inj.point.Hit(name)
	inj.mu.Unlock()
	if !fires {
		return
	}
	inj.point.Record(inj.logPath, false) // no sync, because other threads would keep running during it
	// In a multithreaded process, a signal arrives some time after it is sent. Block until the process has been stopped
	// and resumed.
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	_ = syscall.Kill(os.Getpid(), inj.point.Signal)
	<-resumed // never returns after SIGKILL
}

// claimArmFile tries to take the crash point from the arm file, which all wrappers share, and returns an injector that
// is armed with it. It returns an unarmed injector if the file is not for the named point, or if another wrapper takes
// the file first.
func (inj *injector) claimArmFile(name string) *injector {
	unarmed := new(injector)
	setting, err := os.ReadFile(inj.armPath)
	if err != nil || !strings.HasPrefix(string(setting), name+":") {
		return unarmed
	}
	if err := os.Rename(inj.armPath, fmt.Sprintf("%s.%d", inj.armPath, os.Getpid())); err != nil {
		return unarmed
	}
	f, err := os.OpenFile(inj.armPath+"ed", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return unarmed
	}
	defer f.Close()
	fmt.Fprintf(f, "%s %s --at %d\n", setting, strings.Join(os.Args, " "), time.Now().UnixNano())
	return newInjector(string(setting), inj.logPath)
}

type crashDialer struct {
	wrapper.Dialer
	injector *injector
}

func (d crashDialer) Dial(ctx context.Context, url string) (wrapper.Link, error) {
	l, err := d.Dialer.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	return &crashLink{Link: l, injector: d.injector}, nil
}

// crashLink is a wrapper's connection with crash points added. They come before and after the wrapper asks for
// permission to start ("claim"), receives it ("grant") and sends its result ("result").
type crashLink struct {
	wrapper.Link
	injector     *injector
	lastWasGrant bool // whether the last message received was a grant
	// sending is held from a message's point "before" to its point "after". Another goroutine receives, and could
	// otherwise act on the answer first.
	sending sync.Mutex
}

func (l *crashLink) Send(ctx context.Context, m *wire.Message) error {
	if simulated := os.Getenv("SP_INIT_START"); simulated != "" && m.PID1Start != "" {
		m.PID1Start = simulated
	}
	point := map[wire.Type]string{wire.TypeStart: "claim", wire.TypeResult: "result"}[m.Type]
	if point == "" {
		return l.Link.Send(ctx, m)
	}
	l.sending.Lock()
	defer l.sending.Unlock()
	l.injector.hit(point + ".before")
	err := l.Link.Send(ctx, m)
	l.injector.hit(point + ".after")
	return err
}

// Recv receives a message. If that is a grant (the permission to start the command), it hits the crash point
// "grant.before". The next call then hits "grant.after", because the wrapper has accepted the grant by that time.
func (l *crashLink) Recv(ctx context.Context) (*wire.Message, error) {
	if l.lastWasGrant {
		l.injector.hit("grant.after")
	}
	m, err := l.Link.Recv(ctx)
	l.lastWasGrant = err == nil && m.Type == wire.TypeGrant
	if l.lastWasGrant {
		l.sending.Lock()
		defer l.sending.Unlock()
		l.injector.hit("grant.before")
	}
	return m, err
}

type crashJournal struct {
	wrapper.Journal
	injector *injector
}

func (j crashJournal) Write(e wrapper.Entry) error {
	j.injector.hit("journal.before")
	err := j.Journal.Write(e)
	j.injector.hit("journal.after")
	return err
}

type crashExecutor struct {
	wrapper.Executor
	injector *injector
}

func (e crashExecutor) Prepare(ctx context.Context, spec *model.CommandSpec) (wrapper.Process, error) {
	p, err := e.Executor.Prepare(ctx, spec)
	if err != nil {
		return nil, err
	}
	return crashProcess{p, e.injector}, nil
}

type crashProcess struct {
	wrapper.Process
	injector *injector
}

func (p crashProcess) Exec(deadline time.Duration) error {
	p.injector.hit("exec.before")
	err := p.Process.Exec(deadline)
	p.injector.hit("exec.after")
	return err
}
