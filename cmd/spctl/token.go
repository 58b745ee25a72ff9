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
)

func (c *cli) tokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "List, create and revoke API tokens",
		Long: "List, create and revoke API tokens. The API requires one everywhere except on the unix socket.\n\n" +
			"Roles: viewer reads; operator also starts, kills, pauses and sets maintenance; admin may do everything.\n" +
			"operator:db,web is an operator for the jobs of these groups only.",
		Args: c.noCommand,
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error { return c.listTokens(ctx, cl, false) }),
	}
	var all bool
	list := &cobra.Command{
		Use: "list", Short: "List the tokens, without their secrets", Args: exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error { return c.listTokens(ctx, cl, all) }),
	}
	list.Flags().BoolVar(&all, "all", false, "include recently revoked tokens")
	cmd.AddCommand(list, c.tokenCreateCommand(), c.completing(&cobra.Command{
		Use: "revoke NAME...", Short: "Revoke tokens on all nodes; anyone may revoke their own",
		Args: func(cmd *cobra.Command, args []string) error {
			return exactly(slices.Repeat([]string{"NAME"}, max(len(args), 1))...)(cmd, args)
		},
		RunE: c.asking(c.revokeTokens),
	}, (*cli).tokenNames))
	return cmd
}

func (c *cli) whoamiCommand() *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show your identity and role", Args: exactly(),
		RunE: c.asking(func(ctx context.Context, cl *client.Client, _ []string) error {
			answer, err := cl.Whoami(ctx)
			return answered(c, answer, err, func(w *api.Whoami) { c.stdout("%s, role %s (%s)\n", printable(w.Name), w.Role, w.How) })
		}),
	}
}

func (c *cli) listTokens(ctx context.Context, cl *client.Client, all bool) error {
	tokens, err := cl.Tokens(ctx, all)
	return listed(c, tokens, err, "no tokens", c.showTokens)
}

func (c *cli) showTokens(tokens []api.Token) {
	t := &table{head: []string{"NAME", "ROLE", "STATE", "CREATED", "BY", "EXPIRES"}}
	for _, one := range tokens {
		state, expires := cell{one.State, plain}, "never"
		if one.State != "active" {
			state.color = faint
		}
		if one.Expires != 0 {
			expires = c.when(one.Expires)
		}
		t.row(one.Name, one.Role, state, c.when(one.Created), one.Actor, expires)
	}
	c.show(t)
}

func (c *cli) tokenCreateCommand() *cobra.Command {
	var role, expires string
	cmd := &cobra.Command{
		Use:   "create NAME --role viewer|operator|admin [--expires 90d]",
		Short: "Create a token and print it; it is shown only once",
		Args:  exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, _, err := saltpeter.ParseGrant(role); err != nil {
				return usage("--role %v", err).WithHint("viewer reads; operator also starts, kills, pauses and sets maintenance; admin may do everything;\n" +
					"operator:db,web is an operator for the jobs of these groups only")
			}
			life, err := duration("--expires", expires)
			if err != nil {
				return err
			}
			return c.asking(func(ctx context.Context, cl *client.Client, args []string) error {
				answer, err := cl.CreateToken(ctx, args[0], role, life)
				if err != nil {
					return err
				}
				signal.Ignore(syscall.SIGPIPE) // which would end this program before the token is revoked
				if err = c.handOut(answer); err == nil {
					return nil
				}
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revokeLimit)
				defer cancel()
				if _, failed := cl.RevokeToken(ctx, answer.Value.Name); failed != nil {
					return fmt.Errorf("%w; nobody has the token, but it could not be revoked: %w", err, failed)
				}
				return fmt.Errorf("%w; the token was revoked", err)
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&role, "role", "", "viewer, operator or admin; or operator:GROUP,GROUP for the jobs of these groups only")
	c.completeFlag(cmd, "role", words("viewer", "operator", "admin"))
	cmd.Flags().StringVar(&expires, "expires", "", "how long it is valid, such as 12h or 90d (forever)")
	return cmd
}

// revokeLimit is how long it may take to revoke a token that could not be written.
const revokeLimit = 10 * time.Second

// handOut shows a new token.
func (c *cli) handOut(answer client.Answer[api.Token]) error {
	made := &answer.Value
	if c.json() {
		text, err := c.encoded(answer.Raw)
		if err != nil {
			return err
		}
		return c.printSecret(text)
	}
	until := "never expires"
	if made.Expires != 0 {
		until = "until " + c.stamp(made.Expires)
	}
	c.stderrUnlessQuiet("token %s, role %s, %s; it is not shown again:\n", printable(made.Name), made.Role, until)
	return c.printSecret(made.Secret + "\n")
}

func (c *cli) revokeTokens(ctx context.Context, cl *client.Client, names []string) error {
	for _, name := range names {
		answer, err := cl.RevokeToken(ctx, name)
		err = answered(c, answer, err, func(t *api.Token) { c.stdout("token %s (%s) is revoked\n", printable(t.Name), t.Role) })
		if err != nil {
			return err
		}
	}
	return nil
}

// credentials are where a token comes from.
type credentials struct {
	token string // by a flag
	file  string
}

// secret gives the token to send, empty for none: --token, --token-file, SPCTL_TOKEN, SPCTL_TOKEN_FILE.
func (c *cli) secret() (string, error) {
	text, from := c.cred.token, "--token"
	var err error
	switch file, inEnv := c.env("SPCTL_TOKEN_FILE"), c.env("SPCTL_TOKEN"); {
	case text != "":
		c.stderr("warning: --token shows the token to every user of this host (ps), and to the shell's history: use SPCTL_TOKEN_FILE or --token-file\n")
	case c.cred.file != "":
		from = "--token-file (" + c.cred.file + ")"
		text, err = c.secretFile(c.cred.file)
	case inEnv != "":
		text, from = inEnv, "SPCTL_TOKEN"
	case file != "":
		from = "SPCTL_TOKEN_FILE (" + file + ")"
		text, err = c.secretFile(file)
	default:
		return "", nil
	}
	if err != nil {
		return "", err
	}
	text = strings.TrimSpace(text)
	if !api.IsSecret(text) { // which is not shown: it may be a token all the same, with a letter too much
		return "", usage("%s does not contain a token", from).WithHint("a token begins with sp_ and has 51 characters, as spctl token create printed it")
	}
	return text, nil
}

// maxSecretFile bounds what is read of a token's file, in bytes.
const maxSecretFile = 4 << 10

func (c *cli) secretFile(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", usage("read the token's file: %w", err)
	}
	if info.Mode().Perm()&0o007 != 0 && info.Mode().IsRegular() {
		c.stderr("warning: every user of this host can read %s: chmod 600\n", printable(path))
	}
	if info.Size() > maxSecretFile {
		return "", usage("%s has %d bytes: it is not a token file", path, info.Size())
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return "", usage("read the token's file: %w", err)
	}
	return string(text), nil
}
