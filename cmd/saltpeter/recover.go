package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	iofs "io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/flaghelp"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// runRecover implements "saltpeter recover", which makes this host's stopped node the only member of its cluster. It is
// used after a majority of the nodes is permanently lost. It returns the exit code.
func runRecover(args []string) int {
	fs := pflag.NewFlagSet("saltpeter recover", pflag.ContinueOnError)
	config.AddFlags(fs)
	assumeYes := fs.BoolP("yes", "y", false, "do not ask for confirmation")
	dryRun := fs.Bool("dry-run", false, "show what would be done, change nothing")
	before := fs.Uint64("before", 0, "keep only the state before this log entry, at which all nodes have stopped")
	fs.Usage = func() {
		printStdout(
			"saltpeter recover makes this host's stopped node the only member of its cluster, "+
				"after most members are permanently lost.\n"+
				"If its log is damaged, the node keeps the state before the damage.\n"+
				"It accepts the node's usual flags; --data-dir is the one that matters.\n\n%s", flaghelp.Format(fs))
	}
	if code, ok := parseFlags(fs, args); !ok {
		return code
	}

	node, problems := config.ReadNode(fs, os.Environ())
	if fatal := printSettingsProblems(problems); fatal {
		return exitUsage
	}
	err := recoverWithConfirmation(node, *before, *assumeYes, *dryRun)
	if err := cmp.Or(err, restoreOwner(node.DataDir)); err != nil {
		printError(err)
		return exitFailed
	}
	return 0
}

// restoreOwner gives the files that root has created in another user's directory to that user.
func restoreOwner(dir string) error {
	var owner unix.Stat_t
	if err := unix.Stat(dir, &owner); err != nil || owner.Uid == 0 || os.Geteuid() != 0 {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing is buffered
	chown := func(path string, _ os.DirEntry, err error) error {
		return cmp.Or(err, root.Lchown(path, int(owner.Uid), int(owner.Gid)))
	}
	// Nothing else is touched, because dir may be a wrong one.
	if err := chown("node.json", nil, nil); err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return iofs.WalkDir(root.FS(), "raft", chown)
}

// recoverWithConfirmation explains what a recovery would do, asks the user to confirm, and then recovers the node.
func recoverWithConfirmation(node config.Node, before uint64, assumeYes, dryRun bool) error {
	info, err := member.InspectRecovery(node)
	if err := cmp.Or(err, info.CheckErasable(before)); err != nil {
		return err
	}
	if info.Pending && info.IsOnlyMember && before == 0 && info.DamageErr == nil { // not started since its recovery
		printStdout("This node is already recovered: start it.\n")
		if dryRun {
			return nil
		}
		return member.Recover(node) // its last step may have been interrupted
	}

	switch name, err := info.FindMemberWithLeader(context.Background(), node); {
	case err != nil:
		printStdout("The other nodes can't be asked whether they have a leader (see --key-file): %v\n", err)
	case name != "":
		return model.Errorf(model.CodeConflict,
			"%s has a leader or can elect one, so a recovery would make a second cluster", name).
			WithHint("start or replace this node; to give up the running cluster instead, stop its nodes first")
	}

	printStdout("Cluster %s, according to node %s: %s, log up to index %d (term %d).\n",
		info.ClusterID, info.NodeID, units.FormatCount(len(info.Members), "member"), info.LastIndex, info.LastTerm)
	for _, m := range info.Members {
		status := "lost: it must never start again with its old data directory"
		if m.Self {
			status = "this node: the only member afterwards"
		}
		printStdout("  %s  %s  %s\n", m.ID, m.Addr, status)
	}
	printRecoveryLoss(&info, before)
	printStdout("At its next start a new epoch begins: unfinished runs end as 253 (restored), " +
		"earlier scheduled times are not caught up,\n" +
		"planned starts are canceled, and maintenance is on. Other nodes must join with empty data directories.\n")

	switch {
	case dryRun:
		printStdout("Nothing was changed (--dry-run).\n")
		return nil
	case !assumeYes:
		if err := confirmClusterID(info.ClusterID); err != nil {
			return err
		}
	}
	if err := member.RecoverBefore(node, before); err != nil {
		return err
	}
	printStdout("Recovered. Start this node, and check its state: recent pauses and revocations of tokens may be " +
		"gone.\nRepeat those, then: spctl maintenance off --all\nSee the starts that were skipped: spctl jobs skips\n")
	return nil
}

// printRecoveryLoss says which entries a recovery would lose.
func printRecoveryLoss(info *member.RecoveryPreview, before uint64) {
	if !info.LastTime.IsZero() {
		printStdout("The last change that it can read is from %s.\n", info.LastTime.Format(time.DateTime+" MST"))
	}
	if info.DamageErr != nil {
		printStdout("This node's data is damaged: %v\n", info.DamageErr)
		before = min(cmp.Or(before, info.LastIndex+1), info.LastIndex+1)
	}
	if info.LeftBehind {
		printStdout("Another node was already recovered. Continue only if its cluster is gone, or stopped for good.\n")
	}
	if info.DamageErr != nil && info.WasClustered {
		printStdout("Its cluster may have MORE members than those above. If one has intact data, replace this node " +
			"instead:\na recovery would make a second cluster, and every job would run twice.\n")
	}
	switch {
	case before == 0 && info.IsOnlyMember:
		printStdout("Everything in this node's log is kept.\n")
	case before == 0:
		printStdout("Everything in this node's log is kept, even entries never confirmed by a majority. " +
			"Entries that only the others had are LOST.\n")
	case before == 1:
		printStdout("ALL runs, output, pauses and tokens are LOST. Restore a backup afterwards, if you have one.\n")
	default:
		printStdout("Entry %d and all later ones are LOST.\n", before)
	}
}

// confirmClusterID prompts the user to type the cluster's UUID. It returns an error if the input differs or if standard
// input is not a terminal.
func confirmClusterID(id string) error {
	if _, err := unix.IoctlGetTermios(int(os.Stdin.Fd()), unix.TCGETS); err != nil { // fails unless it is a terminal
		return model.Errorf(model.CodeConflict, "this needs confirmation").
			WithHint("no terminal to prompt on: use -y")
	}

	printStdout("Type the cluster's UUID to continue: ")
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	nothingRead := err != nil && line == ""
	if nothingRead || strings.TrimSpace(line) != id {
		return model.Errorf(model.CodeConflict, "that is not the cluster's UUID: nothing was changed")
	}
	return nil
}
