//go:build man

package main

import (
	"errors"
	"log"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/syscollective/saltpeter/config"
)

// With the build tag man the program writes the manual pages into a directory, and is nothing else:
//
//	go run -tags man ./cmd/spctl DIR
func init() {
	spctl := (&cli{format: "table", color: "auto"}).root()
	if err := errors.Join(writePages(spctl, "1", os.Args[1]+"/man1"), writePages(node(), "8", os.Args[1]+"/man8")); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// node stands for saltpeter, which has flags alone.
func node() *cobra.Command {
	flags := pflag.NewFlagSet("saltpeter", pflag.ContinueOnError)
	config.AddFlags(flags)
	c := &cobra.Command{Use: "saltpeter", Short: "a node of Saltpeter, cron for fleets of machines", Run: func(*cobra.Command, []string) {},
		Long: "A node starts jobs while it is the leader, receives the machines' output and serves the API. Each flag can also be set in /etc/saltpeter-node.yaml (node_port: 8890) or in the environment (SALTPETER_NODE_PORT). " +
			"Use spctl(1) to talk to a node."}
	c.Flags().AddFlagSet(flags)
	return c
}

func writePages(c *cobra.Command, section, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	c.DisableAutoGenTag = true
	epoch := time.Unix(0, 0).UTC()
	return doc.GenManTree(c, &doc.GenManHeader{Section: section, Source: "Saltpeter", Manual: "Saltpeter", Date: &epoch}, dir)
}
