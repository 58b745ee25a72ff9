package rig

import "time"

// clockSkew is a period during which the nodes' clocks were ahead.
type clockSkew struct {
	from, to time.Time
	ahead    time.Duration
}

// affectedUntil returns the time up to which the skew can affect the schedule. While a clock is ahead, the leader runs
// or skips scheduled times that are really in the future. The result is later than all of those.
func (s *clockSkew) affectedUntil() time.Time { return s.to.Add(s.ahead + 2*time.Second) }

// RecordClockSkew records a period during which the nodes' wall clocks were ahead.
func (h *History) RecordClockSkew(from, to time.Time, ahead time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clockSkews = append(h.clockSkews, clockSkew{from, to, ahead})
}

// ClockSkewEnd returns the time by which all ticks and timestamps that came from a skewed clock are in the past. It
// returns the zero time if the clocks were never skewed.
func (h *History) ClockSkewEnd() (end time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, skew := range h.clockSkews {
		end = maxTime(end, skew.affectedUntil())
	}
	return end
}

// skewAt returns how far the nodes' clocks may have been ahead when the leader ran or skipped the given scheduled time.
func (h *History) skewAt(tick time.Time) (ahead time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, skew := range h.clockSkews {
		if !tick.Before(skew.from) && tick.Before(skew.affectedUntil()) {
			ahead = max(ahead, skew.ahead)
		}
	}
	return ahead
}
