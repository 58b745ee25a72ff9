package api

// Plan says what will run in a period, assuming that every run succeeds and takes as long as usual.
type Plan struct {
	From    Time       `json:"from"`
	To      Time       `json:"to"`
	Jobs    int        `json:"jobs"`    // that start at least once, frequent ones included
	Blocked int        `json:"blocked"` // jobs that are due, but maintenance or a pause skips all their starts
	Hours   []PlanHour `json:"hours"`   // counted from the start of the period; hours that are over are omitted
	// Frequent has the jobs that start too often to be listed by the hour; at most 200.
	Frequent       []FrequentJob `json:"frequent"`
	FrequentCount  int           `json:"frequent_count"`
	Collisions     []Collision   `json:"collisions"` // the earliest of each kind; at most 30 of a kind
	CollisionCount int           `json:"collision_count"`
	Maintenance    []Window      `json:"maintenance"` // maintenance windows in the period, without pauses; at most 50
	// Incomplete says that there were too many starts or machines to look at all of them. A shorter period helps.
	Incomplete bool `json:"incomplete"`
}

// PlanHour is one hour of a plan, without the frequent jobs.
type PlanHour struct {
	From    Time           `json:"from"`
	Starts  int            `json:"starts"`
	Skipped int            `json:"skipped"`
	Earlier []PlannedStart `json:"earlier"` // runs that started before this hour and will still be running; at most 10
	Still   int            `json:"still"`   // how many such runs there are
	Listed  []PlannedStart `json:"listed"`  // the first of the starts, skipped ones included; all hours together list at most 1500
}

// PlannedStart is a start in a plan.
type PlannedStart struct {
	Planned
	UsualMillis int64  `json:"usual_ms"`          // 0 = not known
	After       string `json:"after,omitempty"`   // the job whose end causes this start; the time is then an estimate
	Skipped     string `json:"skipped,omitempty"` // why it will be skipped: maintenance, paused or overlap
	Collides    bool   `json:"collides,omitempty"`
}

// FrequentJob is a job that a plan doesn't list by the hour.
type FrequentJob struct {
	Planned            // its first start in the period
	Words       string `json:"words"`    // the schedule
	UsualMillis int64  `json:"usual_ms"` // 0 = not known
}

// The kinds of collisions.
const (
	CollisionOverrun  = "overrun"  // a run will still be going when the job is due again
	CollisionResource = "resource" // runs need more places than a resource has
	CollisionMachine  = "machine"  // runs share a machine for a minute or longer
)

// Collision is a point in a plan where runs get in each other's way.
type Collision struct {
	Kind     string   `json:"kind"` // overrun, resource or machine
	At       Time     `json:"at"`
	Jobs     []string `json:"jobs"` // at most 10
	JobCount int      `json:"job_count"`

	UsualMillis int64  `json:"usual_ms,omitempty"` // overrun: how long the job takes
	Overlap     string `json:"overlap,omitempty"`  // overrun: what the job does about it: skip, wait, replace, machine or allow

	Resource string `json:"resource,omitempty"`
	Places   int    `json:"places,omitempty"` // that the resource has
	Needed   int    `json:"needed,omitempty"` // places

	Machines     []string `json:"machines,omitempty"` // at most 3, judged by the jobs' last runs
	MachineCount int      `json:"machine_count,omitempty"`
}
