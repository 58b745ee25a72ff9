package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// defaultTimeout is the time limit for all commands except those that use longRunningContext.
const defaultTimeout = 30 * time.Second

// allListItems is the limit that makes the API client fetch a whole list.
const allListItems = 0

// processEnv holds spctl's connections to the outside: the standard streams, the environment variables and the clock.
// Tests replace them.
type processEnv struct {
	in          io.Reader
	out, errOut io.Writer
	stdoutTTY   bool // out is a terminal
	stdinTTY    bool // in is a terminal, so the user can answer prompts
	getenv      func(string) string
	now         func() time.Time
	localZone   *time.Location // this host's time zone
	termWidth   int            // width of out in columns, or 0 if it is no terminal
	errWidth    int            // the same for errOut
	// socketPath is the node's unix socket, which spctl uses if no address is given and the user may open the socket.
	socketPath string
	// dial opens the connections to nodes. It is nil for the real network.
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// cli holds the global flags and the state of one spctl invocation.
type cli struct {
	processEnv

	// These fields hold the global flags.
	addr        string
	caFile      string
	cred        tokenFlags
	quiet       bool
	format      string
	zone        timeZoneFlags
	color       string
	timeoutFlag string
	timeout     time.Duration // parsed value of --timeout, or 0 if it is not given

	// These fields change while the command runs.
	client     *client.Client // nil until apiClient creates it
	authWarned bool           // suppresses the warning that authentication is off
	yamlDocs   int            // number of YAML documents written so far
	outErr     error          // error of the first failed write to standard output
}

// run executes one command line and returns the exit code.
func run(ctx context.Context, env processEnv, args []string) int {
	c := &cli{processEnv: env, format: "table", color: "auto"}
	root := c.rootCommand()
	// Pass a non-nil slice, because cobra uses os.Args for nil.
	root.SetArgs(append([]string{}, args...))

	// Buffer cobra's output, because cobra ignores write errors.
	var help strings.Builder
	root.SetOut(&help)
	root.SetErr(env.errOut)
	err := root.ExecuteContext(ctx)
	if help.Len() > 0 {
		c.printData("%s", &help)
	}

	// A command that has no error message of its own reports a failed write to standard output.
	if !hasErrorMessage(err) {
		err = cmp.Or(c.outErr, err)
	}
	code := c.reportError(ctx, err)
	if c.client != nil {
		c.warnIfStaleOrAuthOff(err)
		c.client.Close()
	}
	return code
}

func (c *cli) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "spctl",
		Short: "Operate saltpeter: jobs, runs, output, maintenance",
		Long: "Operate saltpeter: jobs, runs, output, maintenance.\n\n" +
			"Without a command, spctl shows the status. It looks for a node in this order: --addr, SPCTL_ADDR, this " +
			"host's unix socket if you may open it, http://127.0.0.1:8888.",
		Version:           version(),
		Args:              rejectUnknownCommand,
		RunE:              c.clientRunE(c.runStatusCommand),
		PersistentPreRunE: c.checkGlobalFlags,
		SilenceErrors:     true,
		SilenceUsage:      true,
	}
	root.SetVersionTemplate("spctl {{.Version}}\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		args := cmd.Flags().Args()
		if cmd == root && len(args) > 0 { // the flag belongs to an unknown command
			return rejectUnknownCommand(cmd, args)
		}
		return usageErrorf("%w", err).WithHint("see: %s --help", cmd.CommandPath())
	})
	c.addGlobalFlags(root)

	root.AddCommand(
		c.statusCommand(),
		c.reportCommand(),
		c.whyCommand(),
		c.machinesCommand(),
		c.jobsCommand(),
		c.startCommand(),
		c.execCommand(),
		c.runsCommand(),
		c.resourcesCommand(),
		c.logsCommand(),
		c.searchCommand(),
		c.messagesCommand(),
		c.statesCommand(),
		c.eventsCommand(),
		c.activityCommand(),
		c.tonightCommand(),
		c.killCommand(),
		c.maintenanceCommand(),
		c.notifyCommand(),
		c.doctorCommand(),
		c.clusterCommand(),
		c.snapshotCommand(),
		c.tokenCommand(),
		c.whoamiCommand(),
		c.keygenCommand(),
		c.configCommand(),
		c.importCommand(),
		c.shadowCommand(),
		c.versionCommand(),
	)

	root.SetHelpCommand(c.helpCommand(root))
	root.SetHelpFunc(c.printCommandHelp)
	addExamples(root)
	return root
}

// addGlobalFlags defines the flags that all commands share.
func (c *cli) addGlobalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()

	// These flags say how to reach a node.
	flags.StringVar(&c.addr, "addr", "",
		"node addresses, comma-separated: https://IP:PORT or unix:///PATH (SPCTL_ADDR)")
	flags.StringVar(&c.caFile, "ca-file", "",
		"file with the CA certificates to trust for https:// nodes (SPCTL_CA_FILE)")
	flags.StringVar(&c.cred.file, "token-file", "",
		"file with an API token (SPCTL_TOKEN_FILE, or the token itself in SPCTL_TOKEN)")
	flags.StringVar(&c.cred.token, "token", "", "API token; visible to every user of this host, so prefer --token-file")
	flags.StringVar(&c.timeoutFlag, "timeout", "",
		"give up after this time, such as 90, 90s or 5m "+
			"(30s; no limit while following, or for doctor, events, logs, search, shadow and snapshot)")

	// These flags control the output.
	flags.StringVarP(&c.format, "output", "o", c.format, "table, wide, json, yaml or name")
	flags.BoolVarP(&c.quiet, "quiet", "q", false, "print only data and errors")
	flags.BoolVar(&c.zone.utc, "utc", false, "show and read times in UTC")
	flags.StringVar(&c.zone.name, "tz", "",
		"show and read times in this zone, such as Europe/Zurich (SPCTL_TZ, else this host's)")
	flags.StringVar(&c.color, "color", c.color, "auto, always or never (NO_COLOR, CLICOLOR_FORCE)")
	c.registerFlagCompletion(root, "output", fixedCompleter(formats...))
	c.registerFlagCompletion(root, "color", fixedCompleter("auto", "always", "never"))
}

// checkGlobalFlags validates the flags that all commands share.
func (c *cli) checkGlobalFlags(cmd *cobra.Command, _ []string) error {
	if err := c.checkOutputFormat(); err != nil {
		return err
	}
	if err := c.resolveZone(); err != nil {
		return err
	}

	if c.color != "auto" && c.color != "always" && c.color != "never" {
		invalid := c.color
		c.color = "auto" // for printing the error
		return usageErrorf("--color %q is unknown", invalid).WithHint("use auto, always or never")
	}

	if c.timeoutFlag == "" {
		return nil
	}
	var err error
	c.timeout, err = units.ParseDuration(c.timeoutFlag)
	if err != nil || c.timeout == 0 {
		return usageErrorf("--timeout %q is not a duration", c.timeoutFlag).WithHint("write seconds, or 5m, 2h")
	}
	return nil
}

// requestContext returns the context for an ordinary request. It expires after --timeout, or after defaultTimeout if
// the flag is not given.
func (c *cli) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(c.timeout, defaultTimeout))
}

// longRunningContext returns the context for a long-running command, such as one that follows a run. It has a deadline
// only if --timeout is given.
func (c *cli) longRunningContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.timeout > 0 {
		return context.WithTimeout(ctx, c.timeout)
	}
	return context.WithCancel(ctx)
}

// apiClient returns the API client, creating it on first use. It does not contact a node.
func (c *cli) apiClient() (*client.Client, error) {
	if c.client != nil {
		return c.client, nil
	}

	addrs, err := client.ParseAddrs(c.nodeAddrs())
	if err != nil {
		return nil, err
	}
	secret, err := c.loadToken()
	if err != nil {
		return nil, err
	}
	cas, err := c.loadCACerts()
	if err != nil {
		return nil, err
	}

	trustsNetwork, _ := strconv.ParseBool(c.getenv("SPCTL_TRUST_NETWORK"))
	c.client, err = client.New(client.Config{
		Addrs:              addrs,
		CAs:                cas,
		UserAgent:          "spctl/" + version(),
		Token:              secret,
		SudoUser:           c.getenv("SUDO_USER"),
		AllowTokenOverHTTP: trustsNetwork,
		Dial:               c.dial,
		AllowStale:         true, // accept a node's local state while the cluster has no leader
	})
	return c.client, err
}

// nodeAddrs returns the comma-separated node addresses from --addr or SPCTL_ADDR. The default is this host's unix
// socket if the user may open it, and otherwise the local API port.
func (c *cli) nodeAddrs() string {
	if list := cmp.Or(c.addr, c.getenv("SPCTL_ADDR")); list != "" {
		return list
	}
	info, err := os.Stat(c.socketPath)
	isSocket := err == nil && info.Mode()&os.ModeSocket != 0
	if isSocket && unix.Access(c.socketPath, unix.W_OK) == nil {
		return "unix://" + c.socketPath
	}
	return "http://127.0.0.1:8888"
}

// stderr prints a message to standard error, wrapped if that is a terminal.
func (c *cli) stderr(format string, args ...any) {
	fmt.Fprint(c.errOut, term.WrapMessage(fmt.Sprintf(format, args...), c.errWidth))
}

// stdout prints text for people. Standard output holds only data in the formats for programs, so -o name moves the text
// to standard error. JSON and YAML omit it: they have its facts, and their errors must stay valid JSON.
// On a terminal, long lines are wrapped.
func (c *cli) stdout(format string, args ...any) {
	width := c.termWidth
	if c.format == formatName {
		width = c.errWidth
	}
	c.stdoutVerbatim(term.WrapMessage(fmt.Sprintf(format, args...), width))
}

// stdoutVerbatim is like stdout, but doesn't wrap. It is for commands, their output, and text that is already laid out.
func (c *cli) stdoutVerbatim(text string) {
	switch {
	case c.isForPeople():
		c.printData("%s", text)
	case c.format == formatName:
		fmt.Fprint(c.errOut, term.SanitizeText(text))
	}
}

// printData writes to standard output in every format. After a failed write it does nothing, and spctl reports the
// error when the command ends. Code that must stop at a failed write checks c.outErr.
func (c *cli) printData(format string, args ...any) {
	if c.outErr != nil {
		return
	}
	text := fmt.Sprintf(format, args...)
	if c.stdoutTTY {
		text = term.SanitizeText(text) // keep escape sequences from controlling the terminal
	}
	if _, err := io.WriteString(c.out, text); err != nil {
		c.outErr = fmt.Errorf("write to standard output: %w", err)
	}
}

// printRaw prints a JSON object as received from the API, or converts it to YAML for -o yaml.
func (c *cli) printRaw(raw json.RawMessage) error {
	text, err := c.formatAsJSONOrYAML(raw)
	if err != nil {
		return err
	}
	c.printData("%s", text)
	return c.outErr
}

// printRawList prints a list from the API as JSON or YAML. The output looks like a single API response, even if the
// list was fetched in several pages.
func printRawList[T any](c *cli, l client.List[T]) error {
	return c.printValue(api.Page[json.RawMessage]{Items: l.Raw, NextCursor: l.Next, Index: l.Index, Notes: l.Notes})
}

// printValue prints a Go value as JSON or YAML. To print a node's response as received, use printRaw.
func (c *cli) printValue(v any) error {
	text, err := plain.JSONLine(v)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	return c.printRaw(text)
}
