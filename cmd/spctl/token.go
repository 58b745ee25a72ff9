package main

import (
	"context"
	"fmt"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

func (c *cli) tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "List, create and revoke API tokens",
		Long: "List, create and revoke API tokens. The API requires one everywhere except on the unix socket.\n\n" +
			"Roles: viewer reads; operator also starts, kills, pauses and sets maintenance; " +
			"admin may do everything.\n" +
			"operator:db,web is an operator for the jobs of these groups only.",
		Args: rejectUnknownCommand,
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			const includeRevoked = false
			return c.listTokens(ctx, cl, includeRevoked)
		}),
	}
	cmd.AddCommand(c.tokenListCommand(), c.tokenCreateCommand(), c.tokenRevokeCommand())
	return cmd
}

func (c *cli) tokenListCommand() *cobra.Command {
	var includeRevoked bool
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the tokens, without their secrets",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			return c.listTokens(ctx, cl, includeRevoked)
		}),
	}
	cmd.Flags().BoolVar(&includeRevoked, "all", false, "include recently revoked tokens")
	return cmd
}

func (c *cli) listTokens(ctx context.Context, cl *client.Client, includeRevoked bool) error {
	tokens, err := cl.Tokens(ctx, includeRevoked)
	return printList(c, tokens, err, "no tokens", c.showTokens)
}

func (c *cli) showTokens(tokens []api.Token) {
	t := &term.Table{
		Header:          []string{"NAME", "ROLE", "STATE", "CREATED", "BY", "EXPIRES"},
		OptionalColumns: []string{"CREATED", "BY"},
	}
	for _, token := range tokens {
		state := term.Colored(token.State, term.Plain)
		expires := "never"
		if token.State != "active" {
			state.Color = term.Faint
		}
		if token.Expires != 0 {
			expires = c.relativeTime(token.Expires)
		}
		t.AddRow(token.Name, token.Role, state, c.relativeTime(token.Created), token.Actor, expires)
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
			if _, _, err := model.ParseRoleSpec(role); err != nil {
				return usageErrorf("--role %v", err).
					WithHint("viewer reads; operator also starts, kills, pauses and sets maintenance; " +
						"admin may do everything;\n" +
						"operator:db,web is an operator for the jobs of these groups only")
			}
			lifetime, err := parseDurationFlag("--expires", expires)
			if err != nil {
				return err
			}
			return c.withClient(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
				return c.createToken(ctx, cl, args[0], role, lifetime)
			})
		},
	}
	cmd.Flags().StringVar(&role, "role", "",
		"viewer, operator or admin; or operator:GROUP,GROUP for the jobs of these groups only")
	c.registerFlagCompletion(cmd, "role", fixedCompleter("viewer", "operator", "admin"))
	cmd.Flags().StringVar(&expires, "expires", "", "how long it is valid, such as 12h or 90d (forever)")
	return cmd
}

// revokeTimeout limits how long spctl tries to revoke a new token that it failed to print.
const revokeTimeout = 10 * time.Second

// createToken creates a token and prints it. If printing fails, it revokes the token, because nobody has its secret.
func (c *cli) createToken(ctx context.Context, cl *client.Client, name, role string, lifetime time.Duration) error {
	resp, err := cl.CreateToken(ctx, name, role, lifetime)
	if err != nil {
		return err
	}

	signal.Ignore(syscall.SIGPIPE) // SIGPIPE would end spctl before it can revoke the token
	printErr := c.printNewToken(resp)
	if printErr == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeTimeout)
	defer cancel()
	if _, revokeErr := cl.RevokeToken(ctx, resp.Value.Name); revokeErr != nil {
		return fmt.Errorf("%w; nobody has the token, but it could not be revoked: %w", printErr, revokeErr)
	}
	return fmt.Errorf("%w; the token was revoked", printErr)
}

// printNewToken prints a newly created token, including its secret.
func (c *cli) printNewToken(resp client.Answer[api.Token]) error {
	token := &resp.Value
	if c.wantsJSONOrYAML() {
		text, err := c.formatAsJSONOrYAML(resp.Raw)
		if err != nil {
			return err
		}
		return c.printSecret(text)
	}
	until := "never expires"
	if token.Expires != 0 {
		until = "until " + c.formatTime(token.Expires)
	}
	c.stderrUnlessQuiet("token %s, role %s, %s; it is not shown again:\n", term.Printable(token.Name), token.Role,
		until)
	return c.printSecret(token.Secret + "\n")
}

func (c *cli) tokenRevokeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke NAME...",
		Short: "Revoke tokens on all nodes; anyone may revoke their own",
		Args: func(cmd *cobra.Command, args []string) error {
			// Accept any number of names, but at least one, and no empty ones.
			count := max(len(args), 1)
			validate := exactArgs(slices.Repeat([]string{"NAME"}, count)...)
			return validate(cmd, args)
		},
		RunE: c.clientRunE(c.revokeTokens),
	}
	return c.completeFirstArg(cmd, tokenNames)
}

func (c *cli) revokeTokens(ctx context.Context, cl *client.Client, names []string) error {
	for _, name := range names {
		resp, err := cl.RevokeToken(ctx, name)
		err = printResponse(c, resp, err, func(t *api.Token) {
			c.stdout("token %s (%s) is revoked\n", term.Printable(t.Name), t.Role)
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

func (c *cli) whoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "whoami",
		Short: "Show your identity and role",
		Args:  exactArgs(),
		RunE: c.clientRunE(func(ctx context.Context, cl *client.Client, _ []string) error {
			resp, err := cl.Whoami(ctx)
			return printResponse(c, resp, err, func(w *api.Whoami) {
				c.printNameOr(w.Name, func() {
					c.stdout("%s, role %s (%s)\n", term.Printable(w.Name), w.Role, w.AuthMethod)
				})
			})
		}),
	}
}
