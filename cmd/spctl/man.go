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

// init turns spctl into a generator of man pages, which writes them to a directory and exits. This file is built only
// with the man tag:
//
//	go run -tags man ./cmd/spctl DIR
func init() {
	spctl := (&cli{format: "table", color: "auto"}).rootCommand()
	dir := os.Args[1]
	err := errors.Join(writeManPages(spctl, "1", dir+"/man1"), writeManPages(nodeManPageCommand(), "8", dir+"/man8"))
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// nodeManPageCommand describes the saltpeter daemon and its flags as a cobra command, so that cobra can generate the
// daemon's man page.
func nodeManPageCommand() *cobra.Command {
	flags := pflag.NewFlagSet("saltpeter", pflag.ContinueOnError)
	config.AddFlags(flags)
	cmd := &cobra.Command{
		Use:   "saltpeter",
		Short: "a node of Saltpeter, cron for fleets of machines",
		Run:   func(*cobra.Command, []string) {},
		Long: "A node starts jobs while it is the leader, receives the machines' output and serves the API. Each " +
			"flag can also be set in /etc/saltpeter-node.yaml (node_port: 8890) or in the environment " +
			"(SALTPETER_NODE_PORT). Use spctl(1) to talk to a node.",
	}
	cmd.Flags().AddFlagSet(flags)
	return cmd
}

func writeManPages(cmd *cobra.Command, section, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd.DisableAutoGenTag = true
	epoch := time.Unix(0, 0).UTC() // a fixed date makes the pages reproducible
	return doc.GenManTree(cmd, &doc.GenManHeader{
		Section: section, Source: "Saltpeter", Manual: "Saltpeter", Date: &epoch,
	}, dir)
}
