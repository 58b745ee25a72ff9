package api

// Who identifies the user who requested a web page.
type Who struct {
	Name string `json:"name"`
	// Role is "viewer", "operator" or "admin", followed by any groups as in "operator:db,web". It is empty if the
	// caller has no role.
	Role string `json:"role"`
	// Groups limits the user to acting on the jobs of these groups. Null means all groups.
	Groups []string `json:"groups"`
	// AuthMethod is the authentication method: "token", "cookie", "socket", "auth: none" or "api_read: open".
	AuthMethod string `json:"how"`
}

// Frame holds the cluster-wide status that every web page shows around its content.
type Frame struct {
	// Cluster is the cluster's name, or the beginning of its ID if it has no name.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`   // name of the responding node
	Leader  string `json:"leader"` // empty if no leader is known
	// LeaderLost is set only while no leader is known. It is when the node last had contact with a leader. If the node
	// has had no contact since it started, it is the time of its last log entry.
	LeaderLost Time `json:"leader_lost"`
	// AgeMillis is the age of the page's data in milliseconds. It is 0 if a leader confirmed that the data is current.
	AgeMillis int64  `json:"age_ms"`
	Version   string `json:"version"`
	Now       Time   `json:"now"`
	Index     uint64 `json:"index"` // log index of the replicated state that was read

	// Failing and Known count the failing jobs in the group that the page shows. Known counts those whose failure a
	// user acknowledged as a known problem, and Failing counts the rest.
	Failing        int      `json:"failing"`
	Known          int      `json:"known"`
	Groups         []string `json:"groups"`
	Banner         string   `json:"banner,omitempty"` // see [Banner]
	Shadow         *Shadow  `json:"shadow,omitempty"`
	ConfigProblems int      `json:"config_problems"`
	// ChannelsDown is the number of notification channels that can't deliver messages.
	ChannelsDown int `json:"channels_down"`
	// FailedChecks and Overload are described in [Status].
	FailedChecks []Check `json:"failed_checks,omitempty"`
	Overload     string  `json:"overload,omitempty"`

	// CanLose is how many more voters can fail before the cluster stops starting jobs.
	CanLose int      `json:"can_lose"`
	Voters  int      `json:"voters"`
	Members []Member `json:"members"`
}
