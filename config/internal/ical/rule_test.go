package ical

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teambition/rrule-go"
)

func TestExpandAgreesWithLibrary(t *testing.T) {
	rules := []string{
		"DAILY", "DAILY;BYDAY=SA,SU;BYMONTH=7,8", "DAILY;BYMONTHDAY=1,-1",
		"WEEKLY", "WEEKLY;BYDAY=SU,MO,FR", "WEEKLY;BYDAY=TU;BYMONTH=1,12",
		"MONTHLY", "MONTHLY;BYDAY=1MO,-2FR", "MONTHLY;BYDAY=5WE", "MONTHLY;BYMONTHDAY=-3,31",
		"MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=2,-1", "MONTHLY;BYDAY=FR;BYMONTHDAY=13",
		"YEARLY", "YEARLY;BYMONTH=1,3", "YEARLY;BYMONTH=5;BYDAY=-1MO", "YEARLY;BYDAY=20MO,-3SU",
		"YEARLY;BYMONTH=11;BYDAY=TU;BYMONTHDAY=2,3,4,5,6,7,8", "YEARLY;BYYEARDAY=1,100,-1,-306",
		"YEARLY;BYWEEKNO=1,20,-1;BYDAY=MO,SU", "YEARLY;BYWEEKNO=30", "YEARLY;BYMONTH=2,9;BYDAY=TH;BYSETPOS=-5",
		"YEARLY;BYEASTER=-2,1,50",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for _, base := range rules {
		for range 20 {
			text := fmt.Sprintf("FREQ=%s;INTERVAL=%d;WKST=%s;COUNT=%d",
				base, 1+random.IntN(3), []string{"MO", "SU"}[random.IntN(2)], 1+random.IntN(200))
			first := random.Int64N(30_000)
			timing := eventTiming{startDay: first, start: dateTime{wall: first * secondsPerDay}}
			r, err := parseRecurrenceRule(text, timing)
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			var got, want []int64
			if _, err := r.forEachMatchingDay(new(Reader), func(day int64) { got = append(got, day) }); err != nil {
				t.Fatal(err)
			}
			options, _ := rrule.StrToROption(text)
			options.Dtstart, options.Until = dayNumberToTime(first), dayNumberToTime(maxDay)
			reference, _ := rrule.NewRRule(*options)
			for _, at := range reference.All() {
				want = append(want, at.Unix()/secondsPerDay)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%s from %s:\ngot  %v\nwant %v", text, dayNumberToTime(first), got, want)
			}
		}
	}
}
