package main

import (
	"github.com/spf13/cobra"

	"github.com/syscollective/saltpeter/internal/keys"
)

func (c *cli) keygenCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "keygen",
		Short: "Print a new key for a cluster: (umask 077; spctl keygen > FILE)",
		Long: "Print a new cluster key, without contacting a node. Anyone who has the key can act as a node. " +
			"Keep it in a file with mode 0600, the same on every node (--key-file, or DATA-DIR/key).",
		Args: exactArgs(),
		RunE: func(*cobra.Command, []string) error { return c.printSecret(keys.Generate().Hex() + "\n") },
	}
}
