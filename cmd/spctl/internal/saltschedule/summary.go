package saltschedule

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// jobCountsByWarning holds the number of affected jobs for each common warning. These warnings are shown once per
// import, instead of once per job.
type jobCountsByWarning struct {
	onAllMachines       int // jobs that target all machines, because their file names no minions
	onListedMinions     int // jobs that target the minions named in the output of schedule.list
	mayHaveHiddenFields int // jobs whose entry may have keys that schedule.list omitted
	mayHaveSecrets      int // jobs whose arguments may contain decrypted secrets
	withoutZone         int // jobs whose time zone is unknown
	withInterval        int // jobs whose entry ran at an interval, and not at fixed times
	withDefaultSplay    int // jobs with a splay (random delay) that their entry didn't have
	withCommand         int // jobs that run a shell command directly, and not through cmd.run
	withStates          int // jobs that apply states

	// uncheckedFunctions are the Salt functions that may not exist on the minions. It can contain duplicates.
	uncheckedFunctions []string
}

// add counts the jobs that were generated from one schedule entry. jobCount is the number of those jobs. The job
// argument can be any one of them, because they all run the same command or function.
func (n *jobCountsByWarning) add(e *scheduleEntry, job crontab.Job, plan *startPlan, jobCount int) {
	if e.targets.defaulted {
		n.onAllMachines += jobCount
	}
	if len(e.targets.minions) > 0 {
		n.onListedMinions += jobCount
	}
	if e.fromScheduleList && !e.hasDetailsFromAllMinions() {
		n.mayHaveHiddenFields += jobCount
	}
	if e.mayHavePlaintextSecrets() {
		n.mayHaveSecrets += jobCount
	}
	if e.src.Zone == "" {
		n.withoutZone += jobCount
	}
	if plan.kind == kindInterval {
		n.withInterval += jobCount
	}
	if plan.splay > 0 && !e.hasTruthy("splay") {
		n.withDefaultSplay += jobCount
	}
	if job.Command != "" && !e.master { // a master's entry called a runner, and used no minion's shell
		n.withCommand += jobCount
	}
	if appliesStates(job) {
		n.withStates += jobCount
	}

	function, _, _ := strings.Cut(job.Function, " ")
	if !e.hasDetailsFromAllMinions() && isUnknownSaltFunction(function) {
		n.uncheckedFunctions = append(n.uncheckedFunctions, function)
	}
}

// notes returns one note for each warning that applies to at least one job.
func (n *jobCountsByWarning) notes() (notes []crontab.Note) {
	add := func(jobs int, format string) {
		if jobs > 0 {
			notes = append(notes, crontab.Note{Text: fmt.Sprintf(format, units.FormatCount(jobs, "job"))})
		}
	}

	add(n.onAllMachines,
		"%s will run on all machines, because the file names no minions: write TARGETS=FILE, or use --minions")
	add(n.onListedMinions, "the targets of %s are today's minions: add new minions yourself, or write a pattern")
	add(n.onListedMinions,
		"schedule.list hides skip_explicit and run_explicit: check that the entries behind %s don't use them")
	add(n.mayHaveHiddenFields,
		"schedule.list hides dry_run, and empty keys that keep an entry from running: check that Salt ran %s")
	add(n.mayHaveSecrets, "schedule.list shows encrypted pillar values and sdb:// values in clear text: "+
		"check the arguments of %s for secrets before you share or commit the file")
	add(n.withoutZone, "the times of %s are read as UTC, but Salt used the minions' time zone: set it with --timezone")
	add(n.withInterval, "Salt timed intervals from each minion's startup, and 3008 also ran them at startup; "+
		"%s will start at fixed times instead, also after a clock change")
	add(n.withDefaultSplay, "the minions didn't start together under Salt, so splay now spreads the starts of %s")
	add(n.withCommand, "Salt ran commands in the minion's shell, often bash, with LC_*=C; "+
		"%s will use /bin/sh and the machine's locale")
	add(n.withStates, "a state can hang, so %s will time out after "+stateJobTimeout+": raise timeout if that is short")

	if len(n.uncheckedFunctions) > 0 {
		notes = append(notes, crontab.Note{Text: "Salt ran only the functions that a minion has: use --minions, " +
			"or check with sys.list_functions: " + strings.Join(sortedUnique(n.uncheckedFunctions), ", ")})
	}
	return notes
}
