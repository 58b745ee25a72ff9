package api

// Message is a group of output lines that say the same thing. The lines may differ in numbers, IDs, addresses, times
// and the name of the machine that printed them.
type Message struct {
	// Pattern is the common text, with "#" and "<machine>" in place of the parts that may differ. It is empty for
	// machines that printed nothing.
	Pattern string `json:"pattern"`
	// Text is the message for display. Where the lines differ, it lists their values in brackets, as in "HTTP [503 ×5 |
	// 401]", or it just has "[…]".
	Text     string      `json:"text"`
	Examples []FoundLine `json:"examples"` // one line from each of the five newest runs
	// Lines is the number of lines in the group. Runs, Machines and Jobs count where they were printed.
	Lines    int      `json:"lines"`
	Runs     int      `json:"runs"`
	Machines int      `json:"machines"`
	Jobs     int      `json:"jobs"`
	JobNames []string `json:"job_names"` // the ten jobs that printed the message most recently
	First    Time     `json:"first"`
	Last     Time     `json:"last"`
	// Chart counts the runs with this message in each time step. See [Messages.ChartFrom].
	Chart []int `json:"chart"`
}

// Messages summarizes the output of many runs. Similar lines are grouped into one [Message], and the message that
// occurs in the most runs comes first.
type Messages struct {
	Items []Message `json:"items"`
	// Messages, Runs, Machines, Jobs and Chart are totals. They include the messages beyond the requested limit.
	Messages int   `json:"messages"`
	Runs     int   `json:"runs"`
	Machines int   `json:"machines"`
	Jobs     int   `json:"jobs"`
	Chart    []int `json:"chart"`
	// ChartFrom is the start of the first time step in every chart, and ChartStepMillis is the length of a step.
	ChartFrom       Time  `json:"chart_from"`
	ChartStepMillis int64 `json:"chart_step_ms"`
	// Ungrouped is the number of lines that belong to no message, because there were too many distinct messages or the
	// output is missing.
	Ungrouped int `json:"ungrouped"`
	// UngroupedMissing is how many of the Ungrouped lines belong to runs whose output is no longer stored. See
	// [SearchEnd.Missing].
	UngroupedMissing int `json:"ungrouped_missing"`
	SearchEnd
}
