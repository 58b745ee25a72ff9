// Command saltpeter runs one node: the scheduler, the replicated state, the gateway and the API. Package app builds the
// node and owns its goroutines. This package parses the flags and runs two more goroutines for the life of the process,
// one for signals and one that writes to standard error.
//
// The subcommand "recover" recovers a cluster that has lost its majority, and "demo" runs a sample cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/dnscache"
	"github.com/syscollective/saltpeter/internal/text/flaghelp"
)

// Exit codes.
const (
	exitFailed = 1
	exitUsage  = 2
)

// stderr is the writer for log and error messages. It keeps the node from blocking if the process that reads standard
// error stalls.
var stderr = newAsyncWriter(os.Stderr)

// stdoutErr is the most recent error from writing to standard output, or nil.
var stdoutErr error

func main() {
	code := runMain()
	if code == 0 && stdoutErr != nil {
		printError(fmt.Errorf("write to standard output: %w", stdoutErr))
		code = exitFailed
	}
	stderr.flush()
	os.Exit(code)
}

func runMain() int {
	// The demo's helper programs are links to this executable.
	if demo.IsHelperProgram(os.Args[0]) {
		return runDemoHelper()
	}
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "recover":
			return runRecover(os.Args[2:])
		case "demo":
			return runDemo(os.Args[2:])
		}
	}

	// Without a subcommand, run a node.
	fs := pflag.NewFlagSet("saltpeter", pflag.ContinueOnError)
	config.AddFlags(fs)
	fs.Usage = func() {
		printStdout("Usage of saltpeter:\n"+
			"%s\n"+
			"Other uses, each with --help:\n"+
			"  saltpeter demo      try it: three nodes with sample jobs on this host\n"+
			"  saltpeter recover   make this stopped node the only member of its cluster, "+
			"after the majority is permanently lost\n", flaghelp.Format(fs))
	}
	if code, ok := parseFlags(fs, os.Args[1:]); !ok {
		return code
	}

	node, problems := config.ReadNode(fs, os.Environ())
	if node.PrintVersion { // the --version flag
		printStdout("[MAIN] Saltpeter version  %s\n", buildinfo.Version())
		return 0
	}
	if fatal := printSettingsProblems(problems); fatal {
		return exitUsage
	}
	if err := serveNode(node); err != nil {
		printError(err)
		return exitFailed
	}
	return 0
}

// parseFlags parses a command line that may contain only flags. If help was shown or the arguments are invalid, ok is
// false, and the caller must exit with exitCode.
func parseFlags(fs *pflag.FlagSet, args []string) (exitCode int, ok bool) {
	err := fs.Parse(args)
	switch {
	case errors.Is(err, pflag.ErrHelp):
		return 0, false
	case err == nil && fs.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	if err != nil {
		fmt.Fprintf(stderr, "error: %v\n  see: %s --help\n", err, fs.Name())
		return exitUsage, false
	}
	return 0, true
}

// printStdout writes to standard output. It saves any error in stdoutErr, which main reports before it exits.
func printStdout(format string, args ...any) {
	if _, err := fmt.Printf(format, args...); err != nil {
		stdoutErr = err
	}
}

// printError prints err to standard error, followed by its hint if it has one.
func printError(err error) {
	fmt.Fprintf(stderr, "error: %v\n", err)
	if e, ok := errors.AsType[*model.Error](err); ok && e.Hint != "" {
		fmt.Fprintf(stderr, "  %s\n", strings.ReplaceAll(e.Hint, "\n", "\n  "))
	}
}

// printSettingsProblems prints the problems found in the node's settings. It reports whether any of them is an error,
// which prevents the node from starting.
func printSettingsProblems(problems []model.Diagnostic) bool {
	fatal := false
	for _, p := range problems {
		fmt.Fprintln(stderr, p.String())
		fatal = fatal || p.Level == config.LevelError
	}
	return fatal
}

func serveNode(node config.Node) error {
	level := new(slog.LevelVar) // Info until the settings are loaded
	log := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level}))
	ctx, reload := handleSignals(log)
	resolveAdvertiseAddr(&node)
	opts := app.Options{Node: node, Log: log, Level: level, OwnsProcess: true, Reload: reload}
	if err := installTestHooks(&opts); err != nil {
		return err
	}
	return app.Serve(ctx, opts)
}

// resolveAdvertiseAddr determines the address at which other nodes reach this node. It caches DNS results on disk, so
// that a DNS outage does not change the address.
func resolveAdvertiseAddr(node *config.Node) {
	cache := dnscache.Open(filepath.Join(node.DataDir, "names.json"), nil) // nil selects the system's resolver
	defer cache.Close()
	node.DetectAdvertiseAddress(interfaceAddrs(), func(host string) ([]string, error) {
		return cache.Addresses(context.Background(), host)
	})
}

// interfaceAddrs returns the IP addresses of this host's network interfaces.
func interfaceAddrs() (list []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // after an error the list is empty, and the node reports that it has no address
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			list = append(list, prefix.Addr())
		}
	}
	return list
}
