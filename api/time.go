package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/units"
)

// Duration is a duration in a request body. In JSON it is either a number of seconds or a string such as "5m" or "2h".
type Duration time.Duration

// UnmarshalJSON decodes a number of seconds or a duration string.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var seconds float64
	var text string
	if json.Unmarshal(b, &seconds) == nil {
		text = string(b)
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
	b := t.Time().AppendFormat(append(make([]byte, 0, 26), '"'), time.RFC3339)
	ms := t.Time().Nanosecond() / 1e6
	return append(b[:len(b)-1], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '"'), nil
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

// MarshalJSON encodes d as a string of whole milliseconds. The minimum is "1ms".
func (d Duration) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `"%dms"`, max(time.Duration(d).Milliseconds(), 1)), nil
}
