// Command saltpeter is one node: scheduler, record, gateway and API.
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

	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/buildinfo"
	"github.com/syscollective/saltpeter/internal/dnscache"
)

// Exit codes.
const (
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	code := run()
	if code == 0 && lost != nil {
		explain(fmt.Errorf("write to standard output: %w", lost))
		code = exitFailed
	}
	stderr.flush()
	os.Exit(code)
}

// stderr is for the log and errors.
var stderr = steadily(os.Stderr)

// lost is why something that was to be shown could not be written.
var lost error

// show writes to standard output.
func show(format string, args ...any) {
	if _, err := fmt.Printf(format, args...); err != nil {
		lost = err
	}
}

func run() int {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "recover":
			return recoverNode(os.Args[2:])
		case "demo":
			return showDemo(os.Args[2:])
		}
	}
	fs := pflag.NewFlagSet("saltpeter", pflag.ContinueOnError)
	config.AddFlags(fs)
	fs.Usage = func() {
		show("Usage of saltpeter:\n"+
			"%s\n"+
			"Other uses, each with --help:\n"+
			"  saltpeter demo      try it: three nodes with sample jobs on this host\n"+
			"  saltpeter recover   make this stopped node the only member of its cluster, after most are permanently lost\n", fs.FlagUsages())
	}
	if code, ok := parse(fs, os.Args[1:]); !ok {
		return code
	}
	node, problems := config.ReadNode(fs, os.Environ())
	if node.Version {
		show("[MAIN] Saltpeter version  %s\n", buildinfo.Version())
		return 0
	}
	if bad := report(problems); bad {
		return exitUsage
	}
	if err := serve(node); err != nil {
		explain(err)
		return exitFailed
	}
	return 0
}

// parse reads a command line that may have flags alone. Where it ends the program, ok is false and code is the exit code.
func parse(fs *pflag.FlagSet, args []string) (code int, ok bool) {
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

// explain prints an error and the next step.
func explain(err error) {
	fmt.Fprintf(stderr, "error: %v\n", err)
	if e, ok := errors.AsType[*saltpeter.Error](err); ok && e.Hint != "" {
		fmt.Fprintf(stderr, "  %s\n", e.Hint)
	}
}

// report prints problems of the node's own settings and says whether one forbids the start.
func report(problems []saltpeter.Problem) bool {
	bad := false
	for _, p := range problems {
		fmt.Fprintln(stderr, p.String())
		bad = bad || p.Level == config.LevelError
	}
	return bad
}

func serve(node config.Node) error {
	level := new(slog.LevelVar) // Info, until the settings say otherwise
	log := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level}))
	ctx, reload := obey(log)
	locate(&node)
	opts := app.Options{Node: node, Log: log, Level: level, OwnsProcess: true, Reload: reload}
	if err := compose(&opts); err != nil {
		return err
	}
	return app.Serve(ctx, opts)
}

// locate finds out under which address others reach this node. A name server that is away does not change where it was found before.
func locate(node *config.Node) {
	known := dnscache.Open(filepath.Join(node.DataDir, "names.json"), nil)
	defer known.Close()
	node.Locate(ownAddresses(), func(host string) ([]string, error) { return known.Addresses(context.Background(), host) })
}

// ownAddresses lists those of this host's interfaces.
func ownAddresses() (list []netip.Addr) {
	addrs, _ := net.InterfaceAddrs() // without them nothing is found, and the node says what it lacks
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			list = append(list, prefix.Addr())
		}
	}
	return list
}
