package wrapper

import (
	"cmp"
	"context"
	"crypto/fips140"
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
	"strconv"
	"syscall"

	"github.com/syscollective/saltpeter/internal/sys/dnscache"
	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// The modes of sp_wrapper, which its first argument selects.
const (
	// modeLaunch is the subcommand that the cluster calls to run a job. It validates its arguments, starts sp_wrapper
	// again in the background with modeRun, and exits.
	modeLaunch = "launch"
	// modeRun is the subcommand of the background process that runs a job's command and reports the result.
	modeRun = "run"
	// modeWait is the subcommand that starts a wrapper ahead of time, so that the wrapper is already connected when a
	// job is due. The subcommand starts the background process "sp_wrapper waiting", and then exits.
	modeWait = "wait"
	// modeWaiting is the subcommand of a standby wrapper's background process.
	modeWaiting = "waiting"
	// modeCheck is the subcommand that tests whether a wrapper could work on this machine.
	modeCheck = "check"
	// modeVersion is the subcommand that prints the version.
	modeVersion = "version"

	// modeChild is the subcommand of a helper process that waits for the wrapper, and then executes a job's command.
	modeChild = spawn.ChildMode
	// modeFunction is the subcommand that runs a job which calls a Salt function instead of a shell command.
	modeFunction = spawn.SaltFunctionMode
)

const (
	exitOK     = 0
	exitFailed = 1
)

// Streams holds the standard output and standard error of sp_wrapper.
type Streams struct {
	Out, Err io.Writer
}

const usage = `usage: sp_wrapper launch --id ID --machine MACHINE --cluster UUID --urls wss://…,… --token TOKEN
                         --pin HEX [--window 1m] [--identity salt-key|ed25519-file|token] [--key FILE] [--state DIR]
       sp_wrapper wait --machine MACHINE --cluster UUID --urls wss://…,… --pin HEX
                       --identity salt-key|ed25519-file --key FILE [--state DIR] [--place NAME] [--spread 5s]
       sp_wrapper check --urls wss://…,… --pin HEX [--cluster UUID] [--machine MACHINE] [--key FILE]
                        [--state DIR] [--json]
       sp_wrapper version
`

// Main runs sp_wrapper and returns its exit code, 0 or 1. The exit code does not reflect the result of a job's command,
// which is reported only to the cluster.
//
// Test builds pass a wrapDeps function to replace or intercept the session's dependencies. Other builds pass nil.
func Main(args []string, version string, streams Streams, wrapDeps func(Dependencies) Dependencies) int {
	if len(args) < 2 {
		fmt.Fprint(streams.Err, usage)
		return exitFailed
	}
	program, mode, modeArgs := args[0], args[1], args[2:]
	if fips140.Enforced() && slices.Contains([]string{modeLaunch, modeWait, modeCheck}, mode) {
		fmt.Fprintln(streams.Err,
			"sp_wrapper: GODEBUG=fips140=only forbids SHA-1, which the WebSocket handshake needs: use fips140=on")
		return exitFailed
	}

	var err error
	switch mode {
	case modeLaunch:
		err = runLaunchSubcommand(modeArgs, version, streams)
	case modeWait:
		err = runWaitSubcommand(program, modeArgs, version, streams)
	case modeRun:
		err = runDetachedWrapper(modeArgs, version, ParseOptions, wrapDeps)
	case modeWaiting:
		err = runDetachedWrapper(modeArgs, version, parseWaitSubcommandArgs, wrapDeps)
	case modeChild:
		return spawn.ChildProcessMain(procfs.TimeSinceBoot)
	case modeFunction:
		return spawn.SaltFunctionMain(modeArgs, streams.Out)
	case modeCheck:
		err = runCheckSubcommand(modeArgs, version, streams)
	case modeVersion:
		fmt.Fprintf(streams.Out, "sp_wrapper %s\n", version)
	case "help", "-h", "-help", "--help":
		err = flag.ErrHelp
	default:
		err = fmt.Errorf("unknown command %q (allowed: launch, wait, check, version)", mode)
	}

	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(streams.Out, usage)
	case err != nil:
		fmt.Fprintln(streams.Err, "sp_wrapper:", err)
		return exitFailed
	}
	return exitOK
}

// runLaunchSubcommand implements `sp_wrapper launch`. It validates the arguments and starts the wrapper in the
// background.
func runLaunchSubcommand(args []string, version string, streams Streams) error {
	// Only the background process uses the key. Fully parsing an RSA key would take a quarter of this process's time.
	flags := newLaunchFlags()
	flags.skipKeyParsing = true
	opts, err := flags.parseOptions(args, (*Options).validateLaunchOptions)
	if err != nil {
		return err
	}
	return startDetachedWrapper(opts, append([]string{"sp_wrapper", modeRun}, args...), version, streams)
}

// runWaitSubcommand implements `sp_wrapper wait`. It validates the arguments and starts a standby wrapper in the
// background. program is the name by which this binary was called.
func runWaitSubcommand(program string, args []string, version string, streams Streams) error {
	opts, err := parseWaitSubcommandArgs(args)
	if err != nil {
		return err
	}

	// A standby wrapper needs the path of its binary, to notice an upgrade and to start its replacement.
	if !filepath.IsAbs(program) {
		if program, err = os.Executable(); err != nil {
			return fmt.Errorf("find this program: %w", err)
		}
	}
	detachedArgs := slices.Concat([]string{"sp_wrapper", modeWaiting}, args, []string{"--program", program})
	return startDetachedWrapper(opts, detachedArgs, version, streams)
}

// startDetachedWrapper starts this binary again in the background, with the given arguments. The new process has its
// own Unix session and does not inherit the caller's open files.
func startDetachedWrapper(opts *Options, args []string, version string, streams Streams) error {
	if err := fileutil.MakeStateDir(fileutil.WrapperProgram, opts.StateDir); err != nil {
		return fmt.Errorf("make state directory: %w", err)
	}

	// Only a standby wrapper that starts its own replacement passes a readyFD, on which the replacement reports that it
	// is ready. Otherwise the caller is the Salt minion.
	startedByMinion := opts.readyFD == 0
	if opts.SaltKeyPath != "" {
		opts.newMinionRenameTracker().recordMinionName(startedByMinion)
	}

	// The new process reads from /dev/null, and writes to wrapper.log.
	logFile, err := openWrapperLog(opts.StateDir)
	if err != nil {
		return err
	}
	defer logFile.Close()
	devNull, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer devNull.Close()
	files := []*os.File{devNull, logFile, logFile}
	if opts.readyFD != 0 {
		files = append(files, os.NewFile(uintptr(opts.readyFD), "ready"))
	}

	spawn.CloseExtraFilesOnExec()
	attr := &os.ProcAttr{Env: os.Environ(), Files: files, Sys: &syscall.SysProcAttr{Setsid: true}}
	proc, err := os.StartProcess("/proc/self/exe", args, attr)
	if err != nil {
		return fmt.Errorf("start in background: %w", err)
	}
	fmt.Fprintf(streams.Out, "Saltpeter Wrapper version %s\nWrapper started successfully\n", version)
	return proc.Release()
}

// runDetachedWrapper is the main function of the wrapper's background process. It parses the arguments and runs a
// Session to completion. The wrapDeps hook is nil except in test builds.
func runDetachedWrapper(
	args []string, version string, parse func([]string) (*Options, error), wrapDeps func(Dependencies) Dependencies,
) error {
	// Parse before changing the directory, because paths may be relative.
	opts, err := parse(args)
	if err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil {
		return fmt.Errorf("change directory: %w", err)
	}

	debug.SetGCPercent(50) // one machine may run many wrappers
	// The process was started as /proc/self/exe, so ps and pgrep would show it as "exe".
	_ = os.WriteFile("/proc/self/comm", []byte("sp_wrapper"), 0)
	launchName := cmp.Or(opts.Launch, modeWait)
	log := slog.New(slog.NewTextHandler(os.Stderr, nil)).
		With("component", "wrapper", "launch", launchName, "pid", os.Getpid())

	// These signals are sent when the machine shuts down, and must not cause a result to be lost. They are handled
	// rather than ignored, because commands would inherit ignored signals.
	stop := make(chan os.Signal, 4)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)

	host, err := os.Hostname()
	if err != nil {
		host = opts.Machine
	}
	currentBootID := procfs.BootID()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	minion := spawn.FindSaltMinion(opts.Machine, opts.SaltKeyPath)
	executor := spawn.NewLocalExecutor(ctx, launchName, opts.StateDir, opts.readyFD != 0, minion, log)
	journal := runfiles.NewFileJournal(opts.StateDir, currentBootID)
	var handover Handover
	if isStandby := opts.IsStandby; isStandby {
		handover = newStandbyProcessHandover(opts.programPath, opts.successorArgs, opts.readyFD)
	}
	// Cache addresses on disk, so that a DNS outage doesn't delay the start. nil selects the system's resolver.
	dnsCache := dnscache.Open(filepath.Join(opts.StateDir, "names.json"), nil)
	defer dnsCache.Close()
	deps := Dependencies{
		Dialer:        newDialer(opts.Pin).withDNSCache(dnsCache),
		Locker:        runfiles.NewFileLocker(opts.LockDir, opts.LockGuard, journal),
		Journal:       journal,
		Executor:      executor,
		TimeSinceBoot: procfs.TimeSinceBoot,
		CreateTemp:    func() (*os.File, error) { return createUnlinkedTemp(opts.StateDir) },
		Stop:          stop,
		Gateways:      newFileGatewayCache(opts.StateDir),
		Handover:      handover,
		Minion:        newMinionTracker(opts),

		MinionReloaded: watchMinionReloads(ctx, os.Getenv(wire.MinionEventsEnv)),
		startedRuns:    runfiles.StartedRuns(filepath.Join(opts.StateDir, "started")),
	}
	if wrapDeps != nil {
		deps = wrapDeps(deps)
	}

	hostInfo := HostInfo{BootID: currentBootID, Host: host, WrapperVersion: version}
	if stat, err := procfs.ReadStat(1); err == nil {
		hostInfo.InitStartTime = strconv.FormatUint(stat.StartTime, 10)
	}
	session := NewSession(opts, deps, hostInfo, log)
	if err := session.Run(ctx); err != nil {
		return fmt.Errorf("run session: %w", err)
	}
	return nil
}

// createUnlinkedTemp creates a temporary file in dir and unlinks it. Other processes can't open the file, and it
// disappears when the wrapper exits.
func createUnlinkedTemp(dir string) (*os.File, error) {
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

// maxWrapperLogSize is the size in bytes above which wrapper.log is rotated. One old file is kept.
const maxWrapperLogSize = 1 << 20

// openWrapperLog opens wrapper.log, where wrappers record what they could not report to a gateway. All wrappers with
// the same state directory share the file.
func openWrapperLog(stateDir string) (*os.File, error) {
	path := filepath.Join(stateDir, "wrapper.log")
	if info, err := os.Stat(path); err == nil && info.Size() > maxWrapperLogSize {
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
