package crontab

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

// resolveRandomTimes replaces each random time (~) in a crontab line's schedule with a fixed one. Cronie and OpenBSD
// pick a new value whenever they read the crontab. This function instead seeds the choice with the line's text, so that
// identical lines on several machines still become one job.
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
		fields[i] = spec.resolveRandom(fields[i], rng)
	}
	return strings.Join(fields, " ") + " " + rest
}

// resolveRandom replaces each random item (~) in field with a value drawn from rng. It leaves invalid items unchanged,
// so that parsing the field rejects them later.
func (f timeFieldSpec) resolveRandom(field string, rng *rand.Rand) string {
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
