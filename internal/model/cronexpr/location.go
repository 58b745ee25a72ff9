package cronexpr

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

// zoneField is the value of [FieldError.Field] for an invalid time zone.
const zoneField = "timezone"

// hostSpecificZones are names that refer to the host's own time zone or to a test zone. They are rejected because two
// nodes could interpret them differently.
var hostSpecificZones = []string{"Local", "local", "localtime", "posixrules", "Factory"}

// LoadLocation returns the time zone with the given IANA name. Both "" and "UTC" mean UTC. The error is of type
// FieldError.
func LoadLocation(name string) (*time.Location, error) {
	fail := func(msg, hint string) (*time.Location, error) {
		return nil, FieldError{Field: zoneField, Len: len(name), Text: truncateText(name), Msg: msg, Hint: hint}
	}
	const ianaHint = `write an IANA name such as "Europe/Bucharest", or "UTC"`

	switch {
	case name == "" || name == "UTC":
		return time.UTC, nil
	case isHostSpecificZone(name):
		return fail("the zone is not the same on every host", ianaHint)
	case len(name) > maxFieldLen || !isPrintableASCII(name):
		return fail("this is not the name of a zone", ianaHint)
	}
	if loc, err := zones.Load(name); err == nil {
		return loc, nil
	}

	// The name is unknown. Guess what the user meant, to give the most useful hint.
	if strings.EqualFold(name, "utc") || strings.EqualFold(name, "z") {
		return fail("the zone is not known", `write "UTC"`)
	}
	if strings.ContainsAny(name, "+-:0123456789") {
		return fail("an offset is not a zone",
			`write an IANA name such as "Europe/Bucharest"; "Etc/GMT-2" is two hours east of UTC`)
	}
	if normalized := normalizeZoneCase(name); normalized != name {
		if _, err := zones.Load(normalized); err == nil {
			return fail("the zone is not known", fmt.Sprintf("write %q", normalized))
		}
	}
	return fail("the zone is not known", ianaHint)
}

func isHostSpecificZone(name string) bool {
	return slices.Contains(hostSpecificZones, name) ||
		strings.HasPrefix(name, "posix/") ||
		strings.HasPrefix(name, "right/")
}

// normalizeZoneCase capitalizes name like most zone names, so that europe/bucharest becomes Europe/Bucharest. It also
// replaces spaces with underscores.
func normalizeZoneCase(name string) string {
	startsWord := true
	return strings.Map(func(r rune) rune {
		if r == ' ' {
			r = '_'
		}
		r = unicode.ToLower(r)
		if startsWord {
			r = unicode.ToUpper(r)
		}
		startsWord = r == '/' || r == '_'
		return r
	}, name)
}
