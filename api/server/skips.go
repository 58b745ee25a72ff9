package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// skipWords lists the reasons for which a job does not start.
func skipWords() (words []string) {
	for r := saltpeter.SkipReason(1); !strings.HasPrefix(r.String(), "reason "); r++ {
		words = append(words, r.String())
	}
	return words
}

// noEnd is later than any start, in ms.
const noEnd = int64(1) << 62

// allSkips lists what did not start, over all jobs, the newest first.
func (c *call) allSkips() error {
	since := c.instant("since", time.UnixMilli(0))
	until := c.instant("until", time.UnixMilli(noEnd))
	var reasons []string
	if text, given := c.params["reason"]; given {
		reasons = strings.Split(text, ",")
		for _, word := range reasons {
			if !slices.Contains(skipWords(), word) {
				c.refuse(badParam("reason", word, "a reason: "+strings.Join(skipWords(), ", ")))
			}
		}
	}
	limit, after := c.place(cursorSkips)
	group, byGroup := c.params["group"]
	return c.watch(func(v summary.View) (any, error) {
		found := map[string]api.JobSkip{}
		v.Jobs("", func(j saltpeter.JobStatus) bool {
			if j.Skipped == 0 || byGroup && j.Job.Group != group {
				return true
			}
			room := limit + 1 // no page needs more of one job
			for _, s := range slices.Backward(v.LastSkips(j.Job.Name, since.Unix(), 0)) {
				if s.Last < since.Unix() || s.First >= until.Unix() || reasons != nil && !slices.Contains(reasons, s.Reason.String()) {
					continue
				}
				key := fmt.Sprintf("%016d %s %d", noEnd>>8-s.Last, j.Job.Name, s.First)
				if key <= after {
					continue
				}
				found[key] = api.JobSkip{Job: j.Job.Name, Group: j.Job.Group, Skip: summary.SkipOf(&s)}
				if room--; room == 0 {
					break
				}
			}
			return true
		})
		return pageOf(c, v, cursorSkips, found)
	})
}
