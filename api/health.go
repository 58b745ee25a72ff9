package api

import "github.com/syscollective/saltpeter/internal/model"

// Health is the result of a cluster's health checks.
type Health struct {
	Healthy bool    `json:"healthy"` // true if no check failed, even if there are warnings
	Checks  []Check `json:"checks"`  // most severe first
}

// These are the values of [Check.Level].
const (
	LevelOK   = "ok"
	LevelWarn = "warn"
	LevelFail = "fail"
)

// Check is the result of one health check.
type Check struct {
	Level string `json:"level"` // "ok", "warn" or "fail"
	// Check is the name of the check.
	Check string `json:"check"`
	// Node is the node that the result applies to. It is empty if the result applies to the whole cluster.
	Node string `json:"node,omitempty"`
	// Machine is the machine that the result applies to, if any.
	Machine string `json:"machine,omitempty"`
	Text    string `json:"text"`           // description of the finding
	Hint    string `json:"hint,omitempty"` // suggested fix
	// Alert is the alert that the finding raises if it lasts, or nil. Only the node that has made the check knows it.
	Alert *model.Alert `json:"-"`
}

// Line returns the finding's text, after the name of its node if it has one.
func (c *Check) Line() string {
	if c.Node == "" {
		return c.Text
	}
	return c.Node + ": " + c.Text
}
