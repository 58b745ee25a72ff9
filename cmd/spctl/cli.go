package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

// defaultTimeout bounds every command that does not follow something.
const defaultTimeout = 30 * time.Second

// environment is what spctl takes from its process.
type environment struct {
	in        io.Reader
	out, errs io.Writer
	tty       bool // out is a terminal
	asks      bool // in is one: there is somebody to ask
	env       func(string) string
	now       func() time.Time
	local     *time.Location // this host's zone
	width     int            // of the terminal; 0 = not known
	socket    string         // the node's unix socket, used where it can be opened and no address is given
}

// cli is one invocation.
type cli struct {
	environment
	addr      string
	caFile    string
	cred      credentials
	warned    bool // that nobody is asked for a token
	quiet     bool
	format    string
	documents int // of YAML that were written
	zone      zoneFlags
	color     string
	timeout   string
	limit     time.Duration // what --timeout says; 0 if it is not given
	client    *client.Client
	outErr    error // of the first write to standard output that failed
}

// run executes one command line and gives the exit code.
func run(ctx context.Context, e environment, args []string) int {
	c := &cli{environment: e, format: "table", color: "auto"}
	root := c.root()
	root.SetArgs(append([]string{}, args...)) // nil would mean the process's own
	var help strings.Builder                  // cobra overlooks errors of what it writes
	root.SetOut(&help)
	root.SetErr(e.errs)
	err := root.ExecuteContext(ctx)
	if help.Len() > 0 {
		c.stdout("%s", &help)
	}
	if _, silent := errors.AsType[exitError](err); err == nil || silent {
		err = cmp.Or(c.outErr, err)
	}
	code := c.finish(ctx, err)
	if c.client != nil {
		c.warn(err)
		c.client.Close()
	}
	return code
}

func (c *cli) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "spctl",
		Short: "Operate saltpeter: jobs, runs, output, maintenance",
		Long: "Operate saltpeter: jobs, runs, output, maintenance.\n\n" +
			"Without a command, spctl shows the status. " +
			"It looks for a node in this order: --addr, SPCTL_ADDR, this host's unix socket if you may open it, http://127.0.0.1:8888.",
		Version:           version(),
		Args:              c.noCommand,
		RunE:              c.asking(c.status),
		PersistentPreRunE: c.checkFlags,
		SilenceErrors:     true,
		SilenceUsage:      true,
	}
	root.SetVersionTemplate("spctl {{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return usage("%w", err).WithHint("see: %s --help", cmd.CommandPath())
	})
	flags := root.PersistentFlags()
	flags.StringVar(&c.addr, "addr", "", "node addresses, comma-separated: http://IP:PORT or unix:///PATH (SPCTL_ADDR)")
	flags.StringVar(&c.caFile, "ca-file", "", "file with the CA certificates to trust for https:// nodes (SPCTL_CA_FILE)")
	flags.StringVar(&c.cred.file, "token-file", "", "file with an API token (SPCTL_TOKEN_FILE, or the token itself in SPCTL_TOKEN)")
	flags.StringVar(&c.cred.token, "token", "", "API token; visible to every user of this host, so prefer --token-file")
	flags.StringVarP(&c.format, "output", "o", c.format, "table, wide, json, yaml or name")
	flags.BoolVarP(&c.quiet, "quiet", "q", false, "print only data and errors")
	flags.BoolVar(&c.zone.utc, "utc", false, "show and read times in UTC")
	flags.StringVar(&c.zone.name, "tz", "", "show and read times in this zone, such as Europe/Zurich (SPCTL_TZ, else this host's)")
	flags.StringVar(&c.color, "color", c.color, "auto, always or never (NO_COLOR, CLICOLOR_FORCE)")
	flags.StringVar(&c.timeout, "timeout", "", "give up after this time, such as 90, 90s or 5m (30s; no limit while following)")
	c.completeFlag(root, "output", words(formats...))
	c.completeFlag(root, "color", words("auto", "always", "never"))
	root.AddCommand(c.statusCommand(), c.reportCommand(), c.whyCommand(), c.machinesCommand(), c.jobsCommand(), c.startCommand(), c.execCommand(), c.runsCommand(), c.resourcesCommand(), c.logsCommand(), c.searchCommand(), c.messagesCommand(), c.eventsCommand(), c.killCommand(),
		c.maintenanceCommand(), c.notifyCommand(), c.doctorCommand(), c.clusterCommand(), c.snapshotCommand(), c.tokenCommand(), c.whoamiCommand(), c.keygenCommand(), c.configCommand(), c.importCommand(), c.shadowCommand(), c.versionCommand())
	root.SetHelpCommand(c.helpCommand(root))
	giveExamples(root)
	return root
}

// checkFlags checks the flags that all commands have.
func (c *cli) checkFlags(cmd *cobra.Command, _ []string) error {
	if err := c.checkFormat(); err != nil {
		return err
	}
	if err := c.checkZone(); err != nil {
		return err
	}
	if c.color != "auto" && c.color != "always" && c.color != "never" {
		wrong := c.color
		c.color = "auto"
		return usage("--color %q is unknown", wrong).WithHint("use auto, always or never")
	}
	if c.timeout == "" {
		return nil
	}
	var err error
	if c.limit, err = units.ParseDuration(c.timeout); err != nil || c.limit == 0 {
		return usage("--timeout %q is not a duration", c.timeout).WithHint("write seconds, or 5m, 2h")
	}
	return nil
}

// within gives the context of a command that asks and answers.
func (c *cli) within(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(c.limit, defaultTimeout))
}

// follow gives the context of a command that follows something: it is bounded only by --timeout.
func (c *cli) follow(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.limit > 0 {
		return context.WithTimeout(ctx, c.limit)
	}
	return context.WithCancel(ctx)
}

// connect gives the client; it does not talk to a node yet.
func (c *cli) connect() (*client.Client, error) {
	if c.client != nil {
		return c.client, nil
	}
	addrs, err := client.ParseAddrs(c.where())
	if err != nil {
		return nil, err
	}
	secret, err := c.secret()
	if err != nil {
		return nil, err
	}
	cas, err := c.authorities()
	if err != nil {
		return nil, err
	}
	c.client, err = client.New(client.Config{Addrs: addrs, CAs: cas, UserAgent: "spctl/" + version(), Token: secret, Stale: true})
	return c.client, err
}

// where gives the addresses of nodes: those that are given, else this host's socket, or its port for who may not open that.
func (c *cli) where() string {
	if list := cmp.Or(c.addr, c.env("SPCTL_ADDR")); list != "" {
		return list
	}
	info, err := os.Stat(c.socket)
	if err == nil && info.Mode()&os.ModeSocket != 0 && unix.Access(c.socket, unix.W_OK) == nil {
		return "unix://" + c.socket
	}
	return "http://127.0.0.1:8888"
}

// stderr writes to standard error.
func (c *cli) stderr(format string, args ...any) {
	fmt.Fprintf(c.errs, format, args...) //nolint:errcheck // there is nowhere left to say it
}

// stdout writes to standard output. After a failed write it writes nothing more, and the command ends with that error.
// Code that must not continue after a failed write checks c.outErr.
func (c *cli) stdout(format string, args ...any) {
	if c.outErr != nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if c.tty {
		text = cleanText(text) // it must not steer the terminal
	}
	if _, err := io.WriteString(c.out, text); err != nil {
		c.outErr = fmt.Errorf("write to standard output: %w", err)
	}
}

// printJSON writes an API object as it came.
func (c *cli) printJSON(raw json.RawMessage) error {
	text, err := c.encoded(raw)
	if err != nil {
		return err
	}
	c.stdout("%s", text)
	return c.outErr
}

// printList writes a list as the API gives it, all its pages in one.
func printList[T any](c *cli, l client.List[T]) error {
	return c.printValue(api.Page[json.RawMessage]{Items: l.Raw, NextCursor: l.Next, Index: l.Index})
}

// printValue writes what is not an answer of a node.
func (c *cli) printValue(v any) error {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	return c.printJSON(json.RawMessage(b.String()))
}

// exactly takes n arguments, named in the order of the command line.
func exactly(names ...string) cobra.PositionalArgs { return between(len(names), names...) }

// atLeast takes arguments of which some must be given.
func atLeast(least int, usageOf string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || args[0] == "" {
			return usage("%s is missing", usageOf).WithHint("usage: %s", cmd.UseLine())
		}
		return nil
	}
}

// between takes the first least arguments, and the others if they are given.
func between(least int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usage("%s is missing", names[len(args)]).WithHint("usage: %s", cmd.UseLine())
		case len(args) > len(names):
			return usage("unexpected argument %q", args[len(names)]).WithHint("usage: %s", cmd.UseLine())
		}
		for i, arg := range args {
			if arg == "" {
				return usage("%s is empty", names[i]).WithHint("usage: %s", cmd.UseLine())
			}
		}
		return nil
	}
}

// noCommand refuses an argument that is no command, and guesses what was meant.
func (c *cli) noCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	e := usage("unknown command %q for %s", args[0], cmd.CommandPath())
	return e.WithHint("%s", meant(suggest.Nearest(args[0], commandNames(cmd)), "see: "+cmd.CommandPath()+" --help"))
}

func commandNames(cmd *cobra.Command) (names []string) {
	for _, sub := range cmd.Commands() {
		names = append(names, sub.Name())
	}
	return names
}
