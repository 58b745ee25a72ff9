package wrapper

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/syscollective/saltpeter/internal/dnscache"
	"github.com/syscollective/saltpeter/internal/fileutil"
)

// The modes in which the program runs: its first argument.
const (
	modeLaunch  = "launch"  // checks its arguments, starts the next, ends
	modeRun     = "run"     // detached: asks, runs, reports
	modeWait    = "wait"    // as launch, for whatever is launched
	modeWaiting = "waiting" // as run, for whatever is launched
	modeChild   = "child"   // waits to become a command
	modeCheck   = "check"   // tells whether a wrapper could work here
	modeVersion = "version" // tells its version
)

const (
	exitOK     = 0
	exitFailed = 1
)

// Streams are where a process that a person started writes to.
type Streams struct {
	Out, Err io.Writer
}

const usage = `usage: sp_wrapper launch --id ID --machine MACHINE --cluster UUID --urls wss://…,… --token TOKEN --pin HEX
                         [--window 1m] [--identity salt-key|ed25519-file|token] [--key FILE] [--state DIR]
       sp_wrapper wait --machine MACHINE --cluster UUID --urls wss://…,… --pin HEX --identity salt-key|ed25519-file --key FILE
                       [--state DIR] [--place NAME] [--spread 5s]
       sp_wrapper check --urls wss://…,… --pin HEX [--cluster UUID] [--machine MACHINE] [--key FILE] [--state DIR] [--json]
       sp_wrapper version
`

// Main is the program. It gives the exit code, 0 or 1: what became of a command is told over the wire only. Compose, if not nil, is what a test
// build puts around the parts.
func Main(args []string, version string, std Streams, compose func(Parts) Parts) int {
	if len(args) < 2 {
		fmt.Fprint(std.Err, usage)
		return exitFailed
	}
	var err error
	switch args[1] {
	case modeLaunch:
		err = launch(args[2:], version, std)
	case modeWait:
		err = wait(args, version, std)
	case modeRun:
		err = run(args[2:], version, ParseOptions, compose)
	case modeWaiting:
		err = run(args[2:], version, parseWait, compose)
	case modeChild:
		return child(bootTime)
	case modeCheck:
		err = check(args[2:], version, std)
	case modeVersion:
		fmt.Fprintf(std.Out, "sp_wrapper %s\n", version)
	case "help", "-h", "-help", "--help":
		err = flag.ErrHelp
	default:
		err = fmt.Errorf("unknown command %q (allowed: launch, wait, check, version)", args[1])
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(std.Out, usage)
	case err != nil:
		fmt.Fprintln(std.Err, "sp_wrapper:", err)
		return exitFailed
	}
	return exitOK
}

// launch checks the arguments and starts this program again in a session of its own, with nothing of the caller's left open.
func launch(args []string, version string, std Streams) error {
	opts, err := parseLaunch(args, seeIdentity)
	if err != nil {
		return err
	}
	return detach(opts, append([]string{"sp_wrapper", modeRun}, args...), version, std)
}

// wait is launch for a wrapper that waits.
func wait(args []string, version string, std Streams) error {
	opts, err := parseWait(args[2:])
	if err != nil {
		return err
	}
	path := args[0]
	if !filepath.IsAbs(path) {
		if path, err = os.Executable(); err != nil {
			return fmt.Errorf("find this program: %w", err)
		}
	}
	return detach(opts, slices.Concat([]string{"sp_wrapper", modeWaiting}, args[2:], []string{"--program", path}), version, std)
}

func detach(opts *Options, args []string, version string, std Streams) error {
	if err := fileutil.MakeStateDir(fileutil.WrapperProgram, opts.State); err != nil {
		return fmt.Errorf("make state directory: %w", err)
	}
	if opts.SaltKey != "" {
		opts.minion().started(opts.ready == 0)
	}
	logFile, err := openOwnLog(opts.State)
	if err != nil {
		return err
	}
	defer logFile.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	files := []*os.File{null, logFile, logFile}
	if opts.ready != 0 {
		files = append(files, os.NewFile(uintptr(opts.ready), "ready"))
	}
	keepNothing()
	proc, err := os.StartProcess("/proc/self/exe", args, &os.ProcAttr{Env: os.Environ(), Files: files, Sys: &syscall.SysProcAttr{Setsid: true}})
	if err != nil {
		return fmt.Errorf("start in background: %w", err)
	}
	fmt.Fprintf(std.Out, "Saltpeter Wrapper version %s\nWrapper started successfully\n", version)
	return proc.Release()
}

// run is the detached process.
func run(args []string, version string, parse func([]string) (*Options, error), compose func(Parts) Parts) error {
	opts, err := parse(args) // relative paths are read before the directory changes
	if err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil {
		return fmt.Errorf("change directory: %w", err)
	}
	debug.SetGCPercent(50) // many of these run on one machine
	// Started as /proc/self/exe, it would be "exe" to ps and pgrep.
	_ = os.WriteFile("/proc/self/comm", []byte("sp_wrapper"), 0)
	name := cmp.Or(opts.Launch, modeWait)
	log := slog.New(slog.NewTextHandler(os.Stderr, nil)).With("component", "wrapper", "launch", name, "pid", os.Getpid())
	stop := make(chan os.Signal, 4)
	// Handled, not ignored: a command inherits what is ignored. Sent at a machine's shutdown, they must not cost a result.
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	host, err := os.Hostname()
	if err != nil {
		host = opts.Machine
	}
	boot := bootID()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	executor := &processExecutor{holds: true, self: selfChild(), env: withUTF8(os.Environ()), oom: shield(), ready: moveToUnit(ctx, name, log), salt: saltConfigOf(opts.SaltKey)}
	journal := newJournal(opts.State, boot)
	var next Handover
	if opts.Waits {
		next = newProgram(opts.path, opts.again, opts.ready)
	}
	hosts := dnscache.Open(filepath.Join(opts.State, "names.json"), nil) // a name server that is away holds no start up
	defer hosts.Close()
	parts := Parts{
		Dialer:   newDialer(opts.Pin).by(hosts),
		Locker:   fileLocker{dir: opts.LockDir, guard: opts.LockGuard, spares: journal.spares},
		Journal:  journal,
		Executor: executor,
		Boot:     bootTime,
		Temp:     func() (*os.File, error) { return tempFile(opts.State) },
		Stop:     stop, Gateways: gatewaysIn(opts.State), Succession: next, Minion: newMinion(opts),
	}
	if compose != nil {
		parts = compose(parts)
	}
	session := NewSession(opts, parts, About{BootID: boot, Host: host, Build: version}, log)
	if err := session.Run(ctx); err != nil {
		return fmt.Errorf("run session: %w", err)
	}
	return nil
}

// tempFile makes a file that nobody else sees and that is gone with this process.
func tempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".spool-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// ownLogMax is when the wrappers' own log begins anew; one old one is kept.
const ownLogMax = 1 << 20

// openOwnLog opens the log that all wrappers of one state directory share: what they could not tell a gateway.
func openOwnLog(state string) (*os.File, error) {
	path := filepath.Join(state, "wrapper.log")
	if info, err := os.Stat(path); err == nil && info.Size() > ownLogMax {
		if err := os.Rename(path, path+".1"); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("rotate log: %w", err)
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	return f, nil
}
