package server

import (
	"net/http"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// maxNext bounds how many ticks one answer lists.
const maxNext = 1000

// explain tells what an expression means. One that is not valid is a good answer too, not a problem.
func (c *call) explain() error {
	body := api.ExplainBody{After: api.TimeOf(c.s.cfg.Now()), N: 10}
	if err := c.body(&body); err != nil {
		return err
	}
	switch {
	case body.N < 1 || body.N > maxNext:
		return fieldError("n", "is out of range", "1 to 1000")
	case body.DayMatch != "" && body.DayMatch != "or" && body.DayMatch != "and":
		return fieldError("day_match", "is not a valid choice", "and, or")
	}
	return c.reply(http.StatusOK, cronexpr.Explain(cronexpr.Texts{Expr: body.Expr, Zone: body.Timezone, Match: body.DayMatch}, body.After.Time(), body.N))
}
