package crontab

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

// settleRandom puts a fixed time in the place of each random one (~), which cronie and OpenBSD draw whenever they read the crontab. It is drawn by the line's text,
// so that equal lines of several machines stay one job.
func settleRandom(body string) string {
	h := fnv.New64a()
	h.Write([]byte(body)) //nolint:errcheck // it never fails
	draw := rand.New(rand.NewPCG(h.Sum64(), 0))
	rest, fields := body, make([]string, len(units))
	for i, u := range units {
		var cut bool
		if fields[i], rest, cut = cutWord(rest); !cut {
			return body
		}
		fields[i] = u.settle(fields[i], draw)
	}
	return strings.Join(fields, " ") + " " + rest
}

// settle leaves what can't be read as it is: then it is refused with the rest of the field.
func (u unit) settle(field string, draw *rand.Rand) string {
	items := strings.Split(strings.ToLower(field), ",")
	for i, item := range items {
		span, step, stepped := strings.Cut(item, "/")
		first, last, random := strings.Cut(span, "~")
		low, err := u.value(cmp.Or(first, strconv.Itoa(u.low)))
		if !random || err != nil {
			continue
		}
		high, err := u.value(cmp.Or(last, strconv.Itoa(u.high)))
		if u.high == 31 {
			high = min(high, max(low, 28)) // a day that every month has
		}
		if err != nil || low > high {
			continue
		}
		if !stepped {
			items[i] = strconv.Itoa(low + draw.IntN(high-low+1))
		} else if by, err := strconv.Atoi(step); err == nil && by > 0 {
			items[i] = fmt.Sprintf("%d-%d/%d", low+draw.IntN(min(by, high-low+1)), high, by)
		}
	}
	return strings.Join(items, ",")
}
