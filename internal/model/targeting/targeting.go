// Package targeting holds what launchers and the scheduler exchange about the machines of a job: which ones it had
// last, which ones are disputed, and which ones the launcher doesn't know.
package targeting

import "fmt"

// UnknownMachinesError lists the machines that will never get a launch. The launch was sent to all the others. Both
// fields map a machine to the reason.
type UnknownMachinesError struct {
	Unreachable map[string]string // still part of the job
	Departed    map[string]string // they have left the job since its run began
}

func (e UnknownMachinesError) Error() string {
	return fmt.Sprintf("%d machines can't be reached", len(e.Unreachable)+len(e.Departed))
}
