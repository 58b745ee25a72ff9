package crontab

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

const shortestMonthDays = 28

// resolveRandomTimes replaces each random time in a crontab line, such as the minute 0~30, with a fixed one. The same
// line always gives the same result.
func resolveRandomTimes(body string) string {
	if strings.HasPrefix(body, "@") {
		return body // the words after a macro are the command
	}

	// Cronie and OpenBSD's cron choose anew whenever they read the crontab. Here the line's text is the seed, so that
	// identical lines on several machines still become one job.
	hash := fnv.New64a()
	hash.Write([]byte(body)) //nolint:errcheck // writing to a hash never fails
	rng := rand.New(rand.NewPCG(hash.Sum64(), 0))

	rest := body
	fields := make([]string, len(timeFieldSpecs))
	for i, spec := range timeFieldSpecs {
		var found bool
		fields[i], rest, found = cutWord(rest)
		if !found {
			return body
		}
		items := strings.Split(strings.ToLower(fields[i]), ",")
		for j, item := range items {
			items[j] = spec.resolveRandomRange(item, rng)
		}
		fields[i] = strings.Join(items, ",")
	}
	return strings.Join(fields, " ") + " " + rest
}

// resolveRandomRange replaces a random range, such as 0~30, with a value drawn from rng. If item is not a valid random
// range, it is returned unchanged.
func (f timeFieldSpec) resolveRandomRange(item string, rng *rand.Rand) string {
	span, stepText, hasStep := strings.Cut(item, "/")
	first, last, isRandom := strings.Cut(span, "~")
	if !isRandom {
		return item
	}

	// An omitted bound means the field's lowest or highest value.
	low, lowErr := f.parseValue(cmp.Or(first, strconv.Itoa(f.low)))
	high, highErr := f.parseValue(cmp.Or(last, strconv.Itoa(f.high)))
	if lowErr != nil || highErr != nil || low > high {
		return item
	}
	if f.isDayOfMonth() && high > shortestMonthDays {
		high = max(low, shortestMonthDays) // if possible, pick a day that every month has
	}
	choices := high - low + 1
	if !hasStep {
		return strconv.Itoa(low + rng.IntN(choices))
	}

	// With a step, only the first value is random. For example, 0~59/10 may become 7-59/10.
	step, err := strconv.Atoi(stepText)
	if err != nil || step <= 0 {
		return item
	}
	offset := rng.IntN(min(step, choices))
	return fmt.Sprintf("%d-%d/%d", low+offset, high, step)
}
