package server

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// defaultNextTicks is how many upcoming scheduled times a response lists by default.
const defaultNextTicks = 10

// maxNextTicks limits the number of scheduled times in one response.
const maxNextTicks = 1000

// explainSchedule responds with an explanation of the cron expression in the request body, including its next scheduled
// times. An invalid expression is reported in the response body, with status 200.
func (c *apiCall) explainSchedule() error {
	body := api.ExplainBody{After: api.TimeOf(c.now()), N: defaultNextTicks}
	if err := c.decodeBody(&body); err != nil {
		return err
	}
	switch {
	case body.N < 1 || body.N > maxNextTicks:
		return invalidFieldError("n", "is out of range", "1 to 1000")
	case body.DayMatch != "" && body.DayMatch != "or" && body.DayMatch != "and":
		return invalidFieldError("day_match", "is not a valid choice", "and, or")
	}

	texts := cronexpr.ScheduleText{Expr: body.Expr, Zone: body.Timezone, DayMatch: body.DayMatch}
	return c.respondInTurn(func() (any, error) { return cronexpr.Explain(texts, body.After.Time(), body.N), nil })
}
