package api

// Plan is a forecast of the runs in a period. It assumes that every run succeeds, and takes as long as its job's recent
// runs did.
type Plan struct {
	From Time `json:"from"`
	To   Time `json:"to"`
	// Jobs is the number of jobs that start at least once, including those in Frequent.
	Jobs int `json:"jobs"`
	// Blocked is the number of jobs that are due, but whose starts are all skipped because of a maintenance window or
	// pause. It includes the jobs that only start after a blocked job.
	Blocked int `json:"blocked"`
	// Hours divides the period into hours, counted from its start. Hours that are already over are omitted.
	Hours []PlanHour `json:"hours"`
	// Frequent lists up to 200 jobs that start too often to be listed in Hours. FrequentCount is their total number.
	Frequent      []FrequentJob `json:"frequent"`
	FrequentCount int           `json:"frequent_count"`
	// Collisions lists the earliest 30 collisions of each kind. CollisionCount is the total number of collisions.
	Collisions     []Collision `json:"collisions"`
	CollisionCount int         `json:"collision_count"`
	// Maintenance lists up to 50 maintenance windows in the period, excluding pauses.
	Maintenance []Window `json:"maintenance"`
	// Incomplete reports whether there were too many starts or machines to examine all of them. A shorter period helps.
	Incomplete bool `json:"incomplete"`
	// Notes is set if the request names a job group that doesn't exist.
	Notes *FilterNotes `json:"notes,omitempty"`
}

// PlanHour lists the predicted starts in one hour of a [Plan]. It omits jobs that start too often to be listed.
type PlanHour struct {
	From Time `json:"from"`
	// Starts counts the starts in this hour that will happen, and Skipped counts those that will be skipped.
	Starts  int `json:"starts"`
	Skipped int `json:"skipped"`
	// Earlier lists up to 10 runs that start before this hour and will still be running when it begins.
	Earlier []PlannedStart `json:"earlier"`
	// EarlierCount is the total number of runs that continue into this hour, including those that Earlier omits.
	EarlierCount int `json:"still"`
	// Listed has the first starts of this hour, including skipped ones. All hours together list at most 1,500.
	Listed []PlannedStart `json:"listed"`
}

// PlannedStart is an expected start of a job in a [Plan].
type PlannedStart struct {
	Planned
	UsualMillis int64 `json:"usual_ms"` // the expected duration, or 0 if unknown
	// After names the job whose end triggers this start. If it is set, the start time is an estimate.
	After string `json:"after,omitempty"`
	// Skipped is the reason why the start will be skipped: "maintenance", "paused", "overlap" or "changed". Only a
	// start that a user planned can have the reason "changed". Skipped is empty if the start will happen.
	Skipped string `json:"skipped,omitempty"`
	// BlockedBy names another job whose skipped start prevents this one, because this job runs after it, directly or
	// indirectly. Skipped and the start time then describe the other job's start.
	BlockedBy string `json:"blocked_by,omitempty"`
	// BlockedByMachines is true if the job in BlockedBy is not in maintenance itself, but all of its machines are.
	BlockedByMachines bool `json:"blocked_by_machines,omitempty"`
	// Collides is true if the start is part of a [Collision], for example with the job's previous run.
	Collides bool `json:"collides,omitempty"`
	// RetryOf is the ID of the failed run, if this start is its pending retry.
	RetryOf string `json:"retry_of,omitempty"`
}

// BlockedText says which other job prevents the start, and why. It returns "" if BlockedBy is empty.
func (s *PlannedStart) BlockedText() string {
	switch {
	case s.BlockedBy == "":
		return ""
	case s.BlockedByMachines:
		return "won't run: all machines of " + s.BlockedBy + " are in maintenance"
	case s.Skipped == "paused":
		return "won't run: " + s.BlockedBy + " is paused"
	default:
		return "won't run: " + s.BlockedBy + " is in maintenance"
	}
}

// FrequentJob is a job that starts so often that a [Plan] lists it once, instead of listing each start.
type FrequentJob struct {
	Planned              // the job's first start in the period
	ScheduleWords string `json:"words"`    // the schedule in English
	UsualMillis   int64  `json:"usual_ms"` // the expected duration, or 0 if unknown
}

// These are the values of [Collision.Kind].
const (
	// CollisionOverrun means that a run will still be in progress when its job is due again.
	CollisionOverrun = "overrun"
	// CollisionResource means that runs will need more slots than a shared resource has.
	CollisionResource = "resource"
	// CollisionMachine means that runs will share a machine for a minute or longer.
	CollisionMachine = "machine"
)

// Collision is a conflict between runs, predicted by a [Plan]. There are three kinds:
//   - A job is due again while it is still running.
//   - Runs need more slots than a shared resource has.
//   - Runs use the same machine at the same time.
type Collision struct {
	Kind     string   `json:"kind"` // "overrun", "resource" or "machine"
	At       Time     `json:"at"`
	Jobs     []string `json:"jobs"` // at most 10 of the jobs involved
	JobCount int      `json:"job_count"`

	// UsualMillis is the expected duration. It is set only for an overrun.
	UsualMillis int64 `json:"usual_ms,omitempty"`
	// Overlap is the job's overlap policy: "skip", "wait", "replace", "machine" or "allow". It is set only for an
	// overrun.
	Overlap string `json:"overlap,omitempty"`

	// Resource names the shared resource. It is set, with Slots and Needed, only for the kind "resource".
	Resource string `json:"resource,omitempty"`
	Slots    int    `json:"places,omitempty"` // number of slots that the resource has
	Needed   int    `json:"needed,omitempty"` // number of slots that the runs need

	// Machines names up to 3 of the shared machines, and MachineCount is their total number. Both are based on the
	// machines of each job's last run.
	Machines     []string `json:"machines,omitempty"`
	MachineCount int      `json:"machine_count,omitempty"`
}
