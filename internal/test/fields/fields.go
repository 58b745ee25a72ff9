// Package fields lets tests notice a struct field that the product has left out. It starts no goroutines.
package fields

import (
	"reflect"
	"slices"
	"testing"
)

// Unset returns the names of the fields that have their zero value. v is a struct, or a pointer to one.
func Unset(v any) (names []string) {
	for field, value := range reflect.Indirect(reflect.ValueOf(v)).Fields() {
		if value.IsZero() && field.Name != "_" {
			names = append(names, field.Name)
		}
	}
	return names
}

// AssertSet fails the test if a field of v has its zero value, unless it is one of the exceptions.
func AssertSet(t testing.TB, v any, exceptions ...string) {
	t.Helper()
	for _, name := range Unset(v) {
		if !slices.Contains(exceptions, name) {
			t.Errorf("%T has no %s", v, name)
		}
	}
}
