package saltschedule

import (
	"strings"
	"testing"
)

func TestIntervalsWithDailyFilter(t *testing.T) {
	const skip, only = ", skip_during_range: {start: 9am, end: 5pm}", ", range: {start: 8am, end: 5pm}"
	const startup = ", depending on when the minion started"
	for keys, want := range map[string]string{
		"hours: 2" + skip:              "",
		"hours: 4" + only:              "",
		"days: 3" + only:               "",
		"hours: 1, splay: 60" + only:   "",
		"hours: 5" + skip:              "per day averaged 3.2; the job has 3\n",
		"hours: 12" + skip:             "per day averaged 1 to 2" + startup + "; the job has 2\n",
		"days: 7" + skip:               "per 7 days averaged 0 to 1" + startup + ", so some minions never ran it",
		"hours: 30" + only:             "per day averaged 0.67; the job has 1\n",
		"hours: 16" + only:             "per day averaged 1; the job has 1\n",
		"hours: 12, until: 11am":       "per day averaged 0 to 1",
		"hours: 4, splay: 3600" + only: "per day averaged 2 to 3; the job has 3\n",
	} {
		jobs, notes := convertPillar(t, "schedule: {j: {function: a.b, "+keys+"}}")
		_, figures, _ := strings.Cut(notes, "Salt's runs ")
		if jobs == "" || !containsOrBothEmpty(figures, want) {
			t.Errorf("%s: got\n%s%swant a job and the figures %q", keys, jobs, notes, want)
		}
	}
}
