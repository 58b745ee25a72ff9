// Package since finds the fields of a value that are set but unknown to older versions. It starts no goroutines.
//
// A field that was added after the minimum rules has a tag such as `since:"54,unreachable"`. The number is the code of
// the Raft command that introduced the field (see fsm/rules.go), and the text is the name to show to users.
package since

import (
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// NewestFieldInUse returns the code and name of the most recently introduced field that is set in v.
// The code is 0 if no tagged field is set.
func NewestFieldInUse(v any) (code int, name string) {
	value := reflect.ValueOf(v)
	if !value.IsValid() {
		return 0, ""
	}
	var newest sinceTag
	if scan := cachedSinceTagScanner(value.Type()); scan != nil {
		scan(value, &newest)
	}
	return newest.code, newest.name
}

type sinceTag struct {
	code int
	name string
}

// sinceTagScanner finds the newest feature that a value uses. It reads the `since` tag of every non-zero field,
// including nested fields. The tag with the highest code is stored in *newest. Each scanner handles one Go type.
type sinceTagScanner func(v reflect.Value, newest *sinceTag)

// scannerCache maps each reflect.Type to its sinceTagScanner, so that a type's tags are parsed only once.
var scannerCache sync.Map

func cachedSinceTagScanner(t reflect.Type) sinceTagScanner {
	if scan, ok := scannerCache.Load(t); ok {
		return scan.(sinceTagScanner)
	}
	scan := buildSinceTagScanner(t)
	scannerCache.Store(t, scan)
	return scan
}

// buildSinceTagScanner returns the scanner for values of type t. It returns nil if there is nothing to search for,
// because the type contains no `since` tags.
func buildSinceTagScanner(t reflect.Type) sinceTagScanner {
	switch t.Kind() {
	case reflect.Struct:
		return buildStructSinceTagScanner(t)
	case reflect.Pointer:
		if scanInner := cachedSinceTagScanner(t.Elem()); scanInner != nil {
			return func(v reflect.Value, newest *sinceTag) {
				if !v.IsNil() {
					scanInner(v.Elem(), newest)
				}
			}
		}
	case reflect.Slice, reflect.Array:
		if scanInner := cachedSinceTagScanner(t.Elem()); scanInner != nil {
			return func(v reflect.Value, newest *sinceTag) {
				for i := range v.Len() {
					scanInner(v.Index(i), newest)
				}
			}
		}
	}
	return nil
}

func buildStructSinceTagScanner(t reflect.Type) sinceTagScanner {
	// Each field may need two scanners: one for its own tag, and one for the tags inside its value.
	var scans []sinceTagScanner
	for i := range t.NumField() {
		field := t.Field(i)
		if code, name := ParseTag(field); code > 0 {
			scans = append(scans, func(v reflect.Value, newest *sinceTag) {
				if code > newest.code && !v.Field(i).IsZero() {
					*newest = sinceTag{code, name}
				}
			})
		}
		if scanInner := cachedSinceTagScanner(field.Type); scanInner != nil {
			scans = append(scans, func(v reflect.Value, newest *sinceTag) { scanInner(v.Field(i), newest) })
		}
	}

	if scans == nil {
		return nil
	}
	return func(v reflect.Value, newest *sinceTag) {
		for _, scan := range scans {
			scan(v, newest)
		}
	}
}

// ParseTag parses a field's tag of the form `since:"CODE,NAME"`. The code is 0 if the field has no such tag.
func ParseTag(field reflect.StructField) (code int, name string) {
	number, name, _ := strings.Cut(field.Tag.Get("since"), ",")
	code, _ = strconv.Atoi(number)
	return code, name
}
