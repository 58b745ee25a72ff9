package pythonapi

import (
	"context"
	"crypto/rand"
	"encoding/json"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
)

// answerTo does what a message asks for. What is refused is said to the browser's console: the old UI has no other place for it.
func (c *connection) answerTo(ctx context.Context, q request) error {
	var err error
	switch {
	case q.Run != "":
		if !c.visit.May(server.NeedStart) {
			err = forbidden()
			break
		}
		_, err = c.visit.Start(ctx, saltpeter.StartRequest{Job: q.Run, Key: "ws-" + rand.Text()})
	case q.KillCron != "":
		err = c.kill(ctx, c.visit, q.KillCron, "", nil)
	case q.KillMachine != nil && q.KillMachine.Machine != "":
		err = c.kill(ctx, c.visit, q.KillMachine.Cron, q.KillMachine.Instance, []string{q.KillMachine.Machine})
	case q.Timeline != nil:
		return c.sendTimeline(ctx, q.Timeline)
	}
	if err != nil {
		c.Log.Info("refused what the Python program's web UI asked for", "err", err)
		return c.send(ctx, map[string]string{"type": "error", "message": api.NewProblem(err).Detail})
	}
	names, text := list(q.Subscribe)
	c.texts = c.texts || text
	for _, job := range names {
		if c.followed[job] == nil && len(c.followed) < maxFollowed {
			c.followed[job] = &follower{connection: c, job: job}
		}
	}
	names, _ = list(q.Unsubscribe)
	for _, job := range names {
		delete(c.followed, job)
	}
	return nil
}

// list reads the names of jobs: version 3.2 of the old UI sends a list, 3.1 a text.
func list(raw json.RawMessage) (names []string, text bool) {
	var one string
	if json.Unmarshal(raw, &one) == nil && one != "" {
		return []string{one}, true
	}
	var any []any
	if json.Unmarshal(raw, &any) != nil {
		return nil, false
	}
	for _, v := range any {
		if name, ok := v.(string); ok && name != "" {
			names = append(names, name)
		}
	}
	return names, false
}

func forbidden() error {
	return saltpeter.Errorf(saltpeter.CodeForbidden, "you may only look").WithHint("a token with the role operator may do this")
}

// kill kills the runs of a job that go on, or one of them, or machines in them.
func (s *service) kill(ctx context.Context, visit *server.PageRequest, job, run string, machines []string) error {
	if !visit.May(server.NeedKill) {
		return forbidden()
	}
	v, err := s.Node.Read(ctx, false)
	if err != nil {
		return err
	}
	if _, known := v.Job(job); !known {
		return saltpeter.Errorf(saltpeter.CodeNotFound, "job %q not found", job)
	}
	var runs []string
	v.Unfinished(func(r *saltpeter.Run) bool {
		if r.Job == job && (run == "" || r.ID == run) {
			runs = append(runs, r.ID)
		}
		return true
	})
	if len(runs) == 0 {
		return saltpeter.Errorf(saltpeter.CodeConflict, "job %q does not run", job)
	}
	for _, id := range runs {
		if _, err := visit.Kill(ctx, id, machines); err != nil {
			return err
		}
	}
	return nil
}
