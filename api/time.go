package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// Duration is a duration in a request body. In JSON it is either a number of seconds or a string such as "5m" or "2h".
type Duration time.Duration

// MarshalJSON encodes d as a string of whole milliseconds, such as "1500ms". Anything shorter than a millisecond
// becomes "1ms".
func (d Duration) MarshalJSON() ([]byte, error) {
	millis := max(time.Duration(d).Milliseconds(), 1)
	return fmt.Appendf(nil, `"%dms"`, millis), nil
}

// UnmarshalJSON decodes a number of seconds or a duration string.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var seconds float64
	isNumber := json.Unmarshal(b, &seconds) == nil

	var text string
	if isNumber {
		text = string(b) // ParseDuration reads a bare number as seconds
	} else if err := json.Unmarshal(b, &text); err != nil {
		return errors.New(`want a duration: seconds as a number, or text like "5m", "2h"`)
	}

	parsed, err := units.ParseDuration(text)
	*d = Duration(parsed)
	return err
}

// Time is a timestamp in Unix milliseconds. In JSON it is an RFC 3339 string in UTC with milliseconds, or null for 0.
type Time int64

// TimeOf converts t to a [Time].
func TimeOf(t time.Time) Time { return Time(t.UnixMilli()) }

// Time converts t to a [time.Time] in UTC.
func (t Time) Time() time.Time { return time.UnixMilli(int64(t)).UTC() }

// MarshalJSON encodes t as an RFC 3339 string, or as null if t is 0.
func (t Time) MarshalJSON() ([]byte, error) {
	if t == 0 {
		return []byte("null"), nil
	}

	// Formatting with time.RFC3339 is far faster than with any other layout, so the milliseconds are added separately.
	b := make([]byte, 0, len(`"2006-01-02T15:04:05.000Z"`))
	b = append(b, '"')
	b = t.Time().AppendFormat(b, time.RFC3339)
	b = b[:len(b)-len("Z")]

	ms := t.Time().Nanosecond() / 1e6
	b = append(b, '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10))
	return append(b, `Z"`...), nil
}

// UnmarshalJSON decodes any RFC 3339 string, or null.
func (t *Time) UnmarshalJSON(b []byte) error {
	var s *string
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf("want a time as RFC 3339 text: %w", err)
	}
	*t = 0
	if s == nil {
		return nil
	}
	parsed, err := time.Parse(time.RFC3339, *s)
	if err != nil {
		return fmt.Errorf("%q is not an RFC 3339 time, such as 2026-01-02T15:04:05Z", *s)
	}
	*t = TimeOf(parsed)
	return nil
}
