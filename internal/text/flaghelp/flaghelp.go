// Package flaghelp lists a program's flags for its help text.
package flaghelp

import "github.com/spf13/pflag"

// Format is like flags.FlagUsages, but doesn't add "[=true|false]" to the name of each switch.
func Format(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(original *pflag.Flag) {
		flag := *original
		if flag.Value.Type() == "bool" {
			flag.Value = struct{ pflag.Value }{flag.Value} // hides IsBoolFlag, by which pflag recognizes a switch
		}
		shown.AddFlag(&flag)
	})
	return shown.FlagUsages()
}
