package cronexpr

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
)

// This file holds sets of days, such as holiday calendars, and converts them to and from text. A short list is written
// as plain dates: `2026-12-24,2026-12-28..2026-12-31`. Every job stores a copy of its calendars, so a long list is
// compressed instead, and written as "packed:" followed by base64.

const (
	// maxListedSpans is the maximum number of date ranges that FormatDateSpans writes as plain text. It compresses
	// longer lists. Plain text is preferred, because all Saltpeter releases can read it.
	maxListedSpans = 1000
	// packedPrefix starts the text of a compressed set of days. The rest of the text is the daySet's uint32 values in
	// little-endian order, compressed with DEFLATE and encoded as URL-safe base64.
	packedPrefix = "packed:"
	// maxPackedSets limits the number of compressed day sets in a Calendars value. It bounds memory use: each set can
	// expand from a few bytes of text to 6 KB.
	maxPackedSets = 100
)

// daySet is a set of days, with one uint32 for each month from minYear to maxYear. Bit d is set if day d of that month
// is in the set.
type daySet [12 * (maxYear - minYear + 1)]uint32

// monthIndex returns the index of d's month in a daySet.
func monthIndex(d date) int { return (d.year-minYear)*12 + d.month - 1 }

// addSpan adds the days in the inclusive range from..to, counted from 1970-01-01. It ignores days outside the supported
// years.
func (s *daySet) addSpan(from, to int64) {
	for day := max(from, 0); day <= to; {
		d := dateFromEpochDay(day)
		if d.year > maxYear {
			return
		}

		// Add the part of the range that is in this month.
		daysLeftInMonth := int64(monthLen(d.year, d.month) - d.day + 1)
		count := min(daysLeftInMonth, to-day+1)
		mask := uint32(1)<<count - 1 // the lowest count bits
		s[monthIndex(d)] |= mask << d.day
		day += count
	}
}

func (s *daySet) contains(day int64) bool {
	d := dateFromEpochDay(day)
	return day >= 0 && d.year <= maxYear && hasBit(s[monthIndex(d)], d.day)
}

// FormatDateSpans formats ranges of days as a comma-separated list, which [ParseCalendars] can read. Each range is a
// first and a last day, counted from 1970-01-01. A long list is compressed to at most 9 KB, because every job stores a
// copy of its calendars.
func FormatDateSpans(spans [][2]int64) string {
	if len(spans) <= maxListedSpans {
		items := make([]string, len(spans))
		for i, span := range spans {
			items[i] = dateSpan{from: span[0], to: span[1]}.String()
		}
		return strings.Join(items, ",")
	}

	var set daySet
	for _, span := range spans {
		set.addSpan(span[0], span[1])
	}

	// The compression level is valid and the destination is in memory, so none of these calls can fail.
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression)
	_ = binary.Write(w, binary.LittleEndian, set[:])
	_ = w.Close()
	return packedPrefix + base64.RawURLEncoding.EncodeToString(packed.Bytes())
}

// HasCompressedDays reports whether the text of a [Calendars] value contains a compressed list of days (see
// [FormatDateSpans]).
func HasCompressedDays(text string) bool { return strings.Contains(text, packedPrefix) }

// decompressDaySet decodes a set of days that FormatDateSpans compressed. text must not include the "packed:" prefix.
func decompressDaySet(text string) (*daySet, error) {
	set := new(daySet)
	r := flate.NewReader(base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(text)))
	if err := binary.Read(r, binary.LittleEndian, set[:]); err != nil {
		return nil, fmt.Errorf("unpack days: %w", err)
	}
	return set, nil
}
