package api

// Who identifies the user who requested a web page.
type Who struct {
	Name string `json:"name"`
	// Role is "viewer", "operator" or "admin", followed by any groups as in "operator:db,web". It is empty if the
	// caller has no role.
	Role string `json:"role"`
	// Groups lists the only groups whose jobs the user may act on. Null means all groups.
	Groups []string `json:"groups"`
	// How is the authentication method: "token", "cookie", "socket", "auth: none" or "api_read: open".
	How string `json:"how"`
}

// Frame holds the cluster-wide status that is shown around the content of every web page.
type Frame struct {
	// Cluster is the cluster's name, or the beginning of its ID if it has no name.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`   // name of the responding node
	Leader  string `json:"leader"` // empty if no leader is known
	// LeaderLost is when the node last had contact with a leader or, if it has had none since it started, the time of
	// its last log entry. It is set only while no leader is known.
	LeaderLost Time `json:"leader_lost"`
	// AgeMillis is the age of the data in milliseconds. It is 0 if a leader confirmed that the data is current.
	AgeMillis int64  `json:"age_ms"`
	Version   string `json:"version"`
	Now       Time   `json:"now"`
	Index     uint64 `json:"index"`
	// Failing is the number of failing jobs in the selected group, excluding those whose failure a user marked as
	// known. Known counts the excluded jobs.
	Failing        int      `json:"failing"`
	Known          int      `json:"known"`
	Groups         []string `json:"groups"`
	Banner         string   `json:"banner,omitempty"`
	Shadow         *Shadow  `json:"shadow,omitempty"`
	ConfigProblems int      `json:"config_problems"`
	// ChannelsDown is the number of notification channels that can't deliver messages.
	ChannelsDown int `json:"channels_down"`
	// CanLose is the number of additional voters that may fail without stopping jobs from starting.
	CanLose int      `json:"can_lose"`
	Voters  int      `json:"voters"`
	Members []Member `json:"members"`
}
