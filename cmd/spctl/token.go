package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

func (c *cli) tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "List, create and revoke API tokens",
		Long: "List, create and revoke API tokens. The API requires one everywhere except on the unix socket.\n\n" +
			"Roles: viewer reads; operator also starts, kills, pauses and sets maintenance; " +
			"admin may do everything.\n" +
			"operator:db,web is an operator for the jobs of these groups only.",
		Args: c.rejectUnknownCommand,
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.listTokens(ctx, cl, false)
		}),
	}
	var all bool
	list := &cobra.Command{
		Use: "list", Short: "List the tokens, without their secrets", Args: exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.listTokens(ctx, cl, all)
		}),
	}
	list.Flags().BoolVar(&all, "all", false, "include recently revoked tokens")
	cmd.AddCommand(list, c.tokenCreateCommand(), c.completeFirstArg(&cobra.Command{
		Use: "revoke NAME...", Short: "Revoke tokens on all nodes; anyone may revoke their own",
		Args: func(cmd *cobra.Command, args []string) error {
			return exactArgs(slices.Repeat([]string{"NAME"}, max(len(args), 1))...)(cmd, args)
		},
		RunE: c.clientRunE(c.revokeTokens),
	}, (*cli).tokenNames))
	return cmd
}

func (c *cli) whoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show your identity and role", Args: exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			resp, err := cl.Whoami(ctx)
			return printResponse(c, resp, err, func(w *api.Whoami) {
				c.stdout("%s, role %s (%s)\n", printable(w.Name), w.Role, w.How)
			})
		}),
	}
}

func (c *cli) listTokens(ctx context.Context, cl *client.Client, all bool) error {
	tokens, err := cl.Tokens(ctx, all)
	return printList(c, tokens, err, "no tokens", c.showTokens)
}

func (c *cli) showTokens(tokens []api.Token) {
	t := &table{header: []string{"NAME", "ROLE", "STATE", "CREATED", "BY", "EXPIRES"}}
	for _, token := range tokens {
		state := cell{token.State, plain}
		expires := "never"
		if token.State != "active" {
			state.color = faint
		}
		if token.Expires != 0 {
			expires = c.relativeTime(token.Expires)
		}
		t.addRow(token.Name, token.Role, state, c.relativeTime(token.Created), token.Actor, expires)
	}
	c.printTable(t)
}

func (c *cli) tokenCreateCommand() *cobra.Command {
	var role, expires string
	cmd := &cobra.Command{
		Use:   "create NAME --role viewer|operator|admin [--expires 90d]",
		Short: "Create a token and print it; it is shown only once",
		Args:  exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, _, err := saltpeter.ParseRoleSpec(role); err != nil {
				return usageErrorf("--role %v", err).
					WithHint("viewer reads; operator also starts, kills, pauses and sets maintenance; " +
						"admin may do everything;\n" +
						"operator:db,web is an operator for the jobs of these groups only")
			}
			lifetime, err := parseDurationFlag("--expires", expires)
			if err != nil {
				return err
			}
			return c.clientRunE(func(ctx context.Context, cl *client.Client, args []string) error {
				resp, err := cl.CreateToken(ctx, args[0], role, lifetime)
				if err != nil {
					return err
				}
				signal.Ignore(syscall.SIGPIPE) // SIGPIPE would end spctl before it can revoke the token
				if err = c.printNewToken(resp); err == nil {
					return nil
				}
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeTimeout)
				defer cancel()
				if _, revokeErr := cl.RevokeToken(ctx, resp.Value.Name); revokeErr != nil {
					return fmt.Errorf("%w; nobody has the token, but it could not be revoked: %w", err, revokeErr)
				}
				return fmt.Errorf("%w; the token was revoked", err)
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&role, "role", "",
		"viewer, operator or admin; or operator:GROUP,GROUP for the jobs of these groups only")
	c.completeFlag(cmd, "role", fixedCompleter("viewer", "operator", "admin"))
	cmd.Flags().StringVar(&expires, "expires", "", "how long it is valid, such as 12h or 90d (forever)")
	return cmd
}

// revokeTimeout limits how long spctl tries to revoke a new token that it failed to print.
const revokeTimeout = 10 * time.Second

// printNewToken prints a newly created token, including its secret.
func (c *cli) printNewToken(resp client.Answer[api.Token]) error {
	token := &resp.Value
	if c.wantsJSONOrYAML() {
		text, err := c.encodeRaw(resp.Raw)
		if err != nil {
			return err
		}
		return c.printSecret(text)
	}
	until := "never expires"
	if token.Expires != 0 {
		until = "until " + c.formatTime(token.Expires)
	}
	c.stderrUnlessQuiet("token %s, role %s, %s; it is not shown again:\n", printable(token.Name), token.Role, until)
	return c.printSecret(token.Secret + "\n")
}

func (c *cli) revokeTokens(ctx context.Context, cl *client.Client, names []string) error {
	for _, name := range names {
		resp, err := cl.RevokeToken(ctx, name)
		err = printResponse(c, resp, err, func(t *api.Token) {
			c.stdout("token %s (%s) is revoked\n", printable(t.Name), t.Role)
			if t.CanceledStarts > 0 {
				c.stdout("canceled %s\n", units.FormatCount(t.CanceledStarts, "planned start"))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// tokenFlags holds the flags that supply an API token.
type tokenFlags struct {
	token string // --token
	file  string
}

// loadToken returns the API token to send, or "" if there is none. It tries --token, --token-file, SPCTL_TOKEN and
// SPCTL_TOKEN_FILE, in that order.
func (c *cli) loadToken() (string, error) {
	text, source := c.cred.token, "--token"
	var err error
	file := c.getenv("SPCTL_TOKEN_FILE")
	envToken := c.getenv("SPCTL_TOKEN")
	switch {
	case text != "":
		c.stderr("warning: --token shows the token to every user of this host (ps), and to the shell's history: " +
			"use SPCTL_TOKEN_FILE or --token-file\n")
	case c.cred.file != "":
		source = "--token-file (" + c.cred.file + ")"
		text, err = c.readTokenFile(c.cred.file)
	case envToken != "":
		text, source = envToken, "SPCTL_TOKEN"
	case file != "":
		source = "SPCTL_TOKEN_FILE (" + file + ")"
		text, err = c.readTokenFile(file)
	default:
		return "", nil
	}
	if err != nil {
		return "", err
	}
	text = strings.TrimSpace(text)
	// Don't include text in the error, because it may be a real token with an extra character.
	if !api.IsSecret(text) {
		return "", usageErrorf("%s does not contain a token", source).
			WithHint("a token begins with sp_ and has 51 characters, as spctl token create printed it")
	}
	return text, nil
}

// maxTokenFileSize is the size of the largest token file that spctl reads, in bytes.
const maxTokenFileSize = 4 << 10

func (c *cli) readTokenFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", usageErrorf("read the token's file: %w", err)
	}
	if info.Mode().Perm()&0o007 != 0 && info.Mode().IsRegular() {
		c.stderr("warning: every user of this host can read %s: chmod 600\n", printable(path))
	}
	if info.Size() > maxTokenFileSize {
		return "", usageErrorf("%s has %d bytes: it is not a token file", path, info.Size())
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", usageErrorf("read the token's file: %w", err)
	}
	return string(text), nil
}
