package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var (
	timeOfDayPattern = regexp.MustCompile(`^([01]?\d|2[0-3]):([0-5]\d)$`)
	intervalPattern  = regexp.MustCompile(`^(?i:every +)?(\d+) *(?i:(m|min|minutes?)|(h|hours?)|(s|seconds?))$`)
)

// suggestSchedule returns the cron expression for an informal schedule such as "daily", "12:30" or "every 5 minutes".
// It returns "" if there is no equivalent.
func suggestSchedule(text string) string {
	text = strings.ToLower(strings.TrimSpace(text))
	switch text {
	case "yearly", "monthly", "weekly", "daily", "hourly", "midnight":
		return "@" + text
	case "every minute", "minutely":
		return "* * * * *"
	case "every hour":
		return "@hourly"
	case "every day":
		return "@daily"
	case "every week":
		return "@weekly"
	case "every month":
		return "@monthly"
	}

	if match := timeOfDayPattern.FindStringSubmatch(text); match != nil {
		hour, _ := strconv.Atoi(match[1]) // the pattern allows only digits
		minute, _ := strconv.Atoi(match[2])
		return fmt.Sprintf("%d %d * * *", minute, hour)
	}
	return suggestIntervalSchedule(text)
}

// suggestIntervalSchedule returns the cron expression for an interval such as "every 5 minutes" or "2h". It returns ""
// if there is no equivalent.
func suggestIntervalSchedule(text string) string {
	match := intervalPattern.FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	number := match[1]
	inMinutes := match[2] != ""
	inHours := match[3] != ""

	// Cron can only express an interval that divides the minute, hour or day evenly.
	unitsPerCycle := 60
	if inHours {
		unitsPerCycle = 24
	}
	n, err := strconv.Atoi(number)
	if err != nil || n == 0 || unitsPerCycle%n != 0 {
		return ""
	}

	// A step can't be as large as the whole cycle, so "*/60" is invalid.
	isWholeCycle := n == unitsPerCycle
	switch {
	case isWholeCycle && inHours:
		return "@daily"
	case isWholeCycle && inMinutes:
		return "@hourly"
	case isWholeCycle: // 60 seconds
		return "* * * * *"
	case inMinutes:
		return "*/" + number + " * * * *"
	case inHours:
		return "0 */" + number + " * * *"
	default: // seconds
		return "*/" + number + " * * * * *"
	}
}
