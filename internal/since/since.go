// Package since finds the fields of a value that are set but unknown to older versions. It starts no goroutines.
//
// A field that was added after the first release has a tag such as `since:"29,unreachable"`. The tag holds the code of
// the command that introduced the field's rules (see fsm/rules.go), and the name to show to users.
package since

import (
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// NewestField returns the highest code among the tagged fields that are set in v, and that field's name. The code is 0
// if all versions know every field that is set.
func NewestField(v any) (code int, name string) {
	value := reflect.ValueOf(v)
	if !value.IsValid() {
		return 0, ""
	}
	var newest taggedField
	if scan := scanFuncFor(value.Type()); scan != nil {
		scan(value, &newest)
	}
	return newest.code, newest.name
}

type taggedField struct {
	code int
	name string
}

// scanFunc updates newest with the tagged fields that are set in v. Each scanFunc handles one type. It is nil for types
// without tagged fields, so that they cost nothing to scan.
type scanFunc func(v reflect.Value, newest *taggedField)

var scanFuncs sync.Map // caches the scanFunc of each reflect.Type

func scanFuncFor(t reflect.Type) scanFunc {
	if scan, ok := scanFuncs.Load(t); ok {
		return scan.(scanFunc)
	}
	scan := newScanFunc(t)
	scanFuncs.Store(t, scan)
	return scan
}

func newScanFunc(t reflect.Type) scanFunc {
	switch t.Kind() {
	case reflect.Struct:
		return newStructScanFunc(t)
	case reflect.Pointer:
		if scanInner := scanFuncFor(t.Elem()); scanInner != nil {
			return func(v reflect.Value, newest *taggedField) {
				if !v.IsNil() {
					scanInner(v.Elem(), newest)
				}
			}
		}
	case reflect.Slice, reflect.Array:
		if scanInner := scanFuncFor(t.Elem()); scanInner != nil {
			return func(v reflect.Value, newest *taggedField) {
				for i := range v.Len() {
					scanInner(v.Index(i), newest)
				}
			}
		}
	}
	return nil
}

func newStructScanFunc(t reflect.Type) scanFunc {
	var scans []scanFunc
	for i := range t.NumField() {
		field := t.Field(i)
		if code, name := ParseTag(field); code > 0 {
			scans = append(scans, func(v reflect.Value, newest *taggedField) {
				if code > newest.code && !v.Field(i).IsZero() {
					*newest = taggedField{code, name}
				}
			})
		}
		if scanInner := scanFuncFor(field.Type); scanInner != nil {
			scans = append(scans, func(v reflect.Value, newest *taggedField) { scanInner(v.Field(i), newest) })
		}
	}
	if scans == nil {
		return nil
	}
	return func(v reflect.Value, newest *taggedField) {
		for _, scan := range scans {
			scan(v, newest)
		}
	}
}

// ParseTag returns the code and name in a field's since tag. The code is 0 if the field has no such tag.
func ParseTag(field reflect.StructField) (code int, name string) {
	number, name, _ := strings.Cut(field.Tag.Get("since"), ",")
	code, _ = strconv.Atoi(number)
	return code, name
}
