package cronexpr

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
)

const (
	// maxListed is the most spans that FormatSpans writes as dates, which all releases can read.
	maxListed = 1000
	// packedPrefix begins a packed daySet: its little-endian words, compressed with DEFLATE, in URL-safe base64.
	packedPrefix = "packed:"
	// maxPacked limits the packed sets in one Dates, because a few bytes of text unpack to 6 KB.
	maxPacked = 100
)

// daySet has a word for each month from minYear to maxYear. Bit d is set if day d of the month is in the set.
type daySet [12 * (maxYear - minYear + 1)]uint32

// addSpan adds the days from from to to, counted from 1970-01-01. It ignores days outside the supported years.
func (s *daySet) addSpan(from, to int64) {
	for day := max(from, 0); day <= to; {
		at := civil(day)
		if at.year > maxYear {
			return
		}
		n := min(int64(monthLen(at.year, at.month)-at.day), to-day) + 1
		s[(at.year-minYear)*12+at.month-1] |= (1<<n - 1) << at.day
		day += n
	}
}

func (s *daySet) has(day int64) bool {
	at := civil(day)
	return day >= 0 && at.year <= maxYear && s[(at.year-minYear)*12+at.month-1]>>at.day&1 != 0
}

// FormatSpans returns items for a named list of Dates. Each span is a first and a last day, counted from 1970-01-01.
// Every job stores a copy of its calendars, so a long list is packed into one item of at most 9 KB.
func FormatSpans(spans [][2]int64) string {
	if len(spans) <= maxListed {
		items := make([]string, len(spans))
		for i, span := range spans {
			items[i] = dateItem{from: span[0], to: span[1]}.String()
		}
		return strings.Join(items, ",")
	}
	var set daySet
	for _, span := range spans {
		set.addSpan(span[0], span[1])
	}
	// The level is valid and the destination is in memory, so none of these calls can fail.
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression)
	_ = binary.Write(w, binary.LittleEndian, set[:])
	_ = w.Close()
	return packedPrefix + base64.RawURLEncoding.EncodeToString(packed.Bytes())
}

// HasPackedDays reports whether the text of Dates contains a packed item.
func HasPackedDays(text string) bool { return strings.Contains(text, packedPrefix) }

// unpackDays decodes the text that follows packedPrefix.
func unpackDays(text string) (*daySet, error) {
	set := new(daySet)
	r := flate.NewReader(base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(text)))
	if err := binary.Read(r, binary.LittleEndian, set[:]); err != nil {
		return nil, fmt.Errorf("unpack days: %w", err)
	}
	return set, nil
}
