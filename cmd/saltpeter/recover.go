package main

import (
	"bufio"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
)

// recoverNode makes the stopped node of this host the only member of its cluster: for when a majority is lost for good.
func recoverNode(args []string) int {
	fs := pflag.NewFlagSet("saltpeter recover", pflag.ContinueOnError)
	config.AddFlags(fs)
	yes := fs.BoolP("yes", "y", false, "do not ask")
	dry := fs.Bool("dry-run", false, "show what would be done, change nothing")
	fs.Usage = func() {
		show("saltpeter recover makes this host's stopped node the only member of its cluster, after most members are permanently lost.\n"+
			"It accepts the node's usual flags; --data-dir is the one that matters.\n\n%s", fs.FlagUsages())
	}
	if code, ok := parse(fs, args); !ok {
		return code
	}
	node, problems := config.ReadNode(fs, os.Environ())
	if report(problems) {
		return exitUsage
	}
	if err := askAndRecover(node, *yes, *dry); err != nil {
		explain(err)
		return exitFailed
	}
	return 0
}

func askAndRecover(node config.Node, yes, dry bool) error {
	r, err := member.InspectLost(node)
	if err != nil {
		return err
	}
	if r.Pending && r.Alone {
		show("This node is already recovered: start it.\n")
		return nil
	}
	show("Cluster %s as node %s knows it: %d members, log up to index %d (term %d).\n", r.ClusterID, r.NodeID, len(r.Members), r.LastIndex, r.LastTerm)
	for _, m := range r.Members {
		who := "lost: it must never start again with its old data directory"
		if m.Self {
			who = "this node: the only member afterwards"
		}
		show("  %s  %s  %s\n", m.ID, m.Addr, who)
	}
	show("Everything in this node's log is kept, even entries that no majority had. Entries that only the others had are LOST.\n" +
		"At its next start a new epoch begins: unfinished runs end as 253 (restored), earlier scheduled times are not caught up,\n" +
		"and maintenance is on. Other nodes must join with empty data directories.\n")
	switch {
	case dry:
		show("Nothing was changed (--dry-run).\n")
		return nil
	case !yes:
		if err := confirm(r.ClusterID); err != nil {
			return err
		}
	}
	if err := member.Recover(node); err != nil {
		return err
	}
	show("Recovered. Start this node, check its state, then: spctl maintenance off --all\n")
	return nil
}

// confirm has a person type the cluster's UUID.
func confirm(id string) error {
	if _, err := unix.IoctlGetTermios(int(os.Stdin.Fd()), unix.TCGETS); err != nil {
		return saltpeter.Errorf(saltpeter.CodeConflict, "this needs confirmation").WithHint("there is no terminal to ask on: give -y")
	}
	show("Type the cluster's UUID to continue: ")
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	if err != nil && line == "" || strings.TrimSpace(line) != id {
		return saltpeter.Errorf(saltpeter.CodeConflict, "that is not the cluster's UUID: nothing was changed")
	}
	return nil
}
