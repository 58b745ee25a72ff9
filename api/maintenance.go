package api

// Window is a maintenance window, or the pause of one job. While it is active, the jobs that it covers don't start, and
// runs skip the machines that it covers.
type Window struct {
	// Scope is "all", "group", "job" or "machine".
	Scope string `json:"scope"`
	// Name is the name or pattern of the covered group, job or machine. It is empty for the scope "all".
	Name string `json:"name"`
	// Pause is true for a job's pause, and false for a maintenance window.
	Pause  bool `json:"pause"`
	File   bool `json:"file"` // true if the window is defined in the configuration files
	Active bool `json:"active"`
	From   Time `json:"from"`
	Until  Time `json:"until"` // the planned end, or null if the window lasts until a user ends it
	// Lifted is when the window was ended explicitly, or null if it was not.
	Lifted Time   `json:"lifted"`
	Actor  string `json:"actor"`
	// Owner is "token NAME", "person NAME" (single sign-on), "login NAME" (the socket, or anonymous) or "cluster". It
	// is omitted for the configuration files, and if an older release began the window.
	Owner  string `json:"owner,omitempty"`
	Reason string `json:"reason"`
	// Planned reports whether the window is scheduled to start in the future.
	Planned bool `json:"planned,omitempty"`
}

// Maintenance is the response to setting one or more maintenance windows. The embedded Window is a copy of Windows[0].
type Maintenance struct {
	Window
	Windows []Window `json:"windows"` // one window for each name in the request
	Covers  Covers   `json:"covers"`
	// Warnings has a message for each name or pattern that matches nothing.
	Warnings []string `json:"warnings"`
	// Shortened lists the earlier windows that the request replaced with ones that end sooner.
	Shortened []Window `json:"shortened,omitempty"`
}

// Pause is the response to pausing a job.
type Pause struct {
	Window
	// Shortened lists the earlier pause, if the request replaced it with one that ends sooner.
	Shortened []Window `json:"shortened,omitempty"`
}

// Lifted is the response to ending a maintenance window or pause.
type Lifted struct {
	// Lifted is the number of windows that were ended.
	Lifted int `json:"lifted"`
	// Ended lists those windows.
	Ended []Window `json:"ended,omitempty"`
	// Active lists the windows that still cover the requested scope and name. They were not ended because they have
	// another owner, come from the configuration files, or have a broader pattern.
	Active []Window `json:"active"`
	// Related lists the other windows that cover the same thing: planned ones, and those of another scope or kind.
	Related []Window `json:"related,omitempty"`
}

// SudoUserHeader names the user who ran sudo. A node believes it only from an admin on its socket.
const SudoUserHeader = "X-Saltpeter-Sudo-User"
