package ui

// RebootWarning says which reboots a start of the job can lead to, or returns "".
func (p *page) RebootWarning(job string) string { return p.state.ChainOf(job).RebootWarning() }

// Reboots reports whether the job itself reboots its machines.
func (p *page) Reboots(job string) bool {
	status, ok := p.state.View.Job(job)
	return ok && status.Job.Reboot != nil
}
