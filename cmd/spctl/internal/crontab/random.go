package crontab

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

// resolveRandomTimes replaces each random time (~) in a crontab line with a fixed one. The choice is seeded with the
// line's text, so that identical lines on several machines still become one job. Cronie and OpenBSD's cron, by
// contrast, choose anew whenever they read the crontab.
func resolveRandomTimes(body string) string {
	h := fnv.New64a()
	h.Write([]byte(body)) //nolint:errcheck // writing to a hash never fails
	rng := rand.New(rand.NewPCG(h.Sum64(), 0))
	rest := body
	fields := make([]string, len(timeFieldSpecs))
	for i, spec := range timeFieldSpecs {
		var found bool
		fields[i], rest, found = cutWord(rest)
		if !found {
			return body
		}
		fields[i] = spec.resolveRandomRanges(fields[i], rng)
	}
	return strings.Join(fields, " ") + " " + rest
}

// resolveRandomRanges replaces each random range in a cron field, such as 0~30, with a value drawn from rng. It leaves
// invalid ranges unchanged, for the parser to reject later.
func (f timeFieldSpec) resolveRandomRanges(field string, rng *rand.Rand) string {
	items := strings.Split(strings.ToLower(field), ",")
	for i, item := range items {
		span, step, hasStep := strings.Cut(item, "/")
		first, last, isRandom := strings.Cut(span, "~")
		low, err := f.parseValue(cmp.Or(first, strconv.Itoa(f.low)))
		if !isRandom || err != nil {
			continue
		}
		high, err := f.parseValue(cmp.Or(last, strconv.Itoa(f.high)))
		if f.high == 31 {
			high = min(high, max(low, 28)) // pick only days that every month has
		}
		if err != nil || low > high {
			continue
		}
		if !hasStep {
			items[i] = strconv.Itoa(low + rng.IntN(high-low+1))
		} else if stepSize, err := strconv.Atoi(step); err == nil && stepSize > 0 {
			items[i] = fmt.Sprintf("%d-%d/%d", low+rng.IntN(min(stepSize, high-low+1)), high, stepSize)
		}
	}
	return strings.Join(items, ",")
}
