package api

// Who is the person that asks.
type Who struct {
	Name   string   `json:"name"`
	Role   string   `json:"role"`   // "viewer", "operator", "admin"; empty = nobody in particular
	Groups []string `json:"groups"` // the only ones on whose jobs they may act; null = all
	How    string   `json:"how"`    // "token", "cookie", "socket", "auth: none", "api_read: open"
}

// Frame is what stands around every page.
type Frame struct {
	Cluster        string   `json:"cluster"` // its name, or else the beginning of its id
	Node           string   `json:"node"`    // that answers
	Leader         string   `json:"leader"`  // empty if none is known
	LeaderLost     Time     `json:"leader_lost"`
	AgeMillis      int64    `json:"age_ms"` // of the data; 0 while a leader confirms it
	Version        string   `json:"version"`
	Now            Time     `json:"now"`
	Index          uint64   `json:"index"`
	Failing        int      `json:"failing"` // jobs whose last run failed, those left out that somebody marked as known; of the chosen group
	Known          int      `json:"known"`
	Groups         []string `json:"groups"`
	Banner         string   `json:"banner,omitempty"`
	Shadow         *Shadow  `json:"shadow,omitempty"`
	ConfigProblems int      `json:"config_problems"`
	ChannelsDown   int      `json:"channels_down"` // on which nobody can be told of anything
	CanLose        int      `json:"can_lose"`
	Voters         int      `json:"voters"`
	Members        []Member `json:"members"`
}
