package config

import (
	"regexp"
	"strings"
)

// The forms of values, as regular expressions for the schema. They accept whatever the program reads, and refuse what is another
// kind of value; the program may still refuse a text for its meaning.
var (
	number   = `([0-9]+(\.[0-9]*)?|\.[0-9]+|[0-9]{1,3}(,[0-9]{3}){2,})`
	size     = number + `\s*([kKmMgGtTpPeE][iI]?)?[bB]?`
	duration = anyCase("forever") + `|([0-9]{1,4}\s*w\s*)?([0-9]{1,4}\s*d\s*)?\+?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)\s*([nuµμm]?s|m|h)\s*)*)`
)

func (Size) form() string { return size }
func (Budget) form() string {
	return size + `|(0?[1-9]|[1-8][0-9]|9[0-5])\s*%(\s*of free(, at most ` + size + `)?)?`
}
func (Rate) form() string {
	return anyCase("off") + `|` + number + `\s*([kKmMgGtTpPeE][iI][bB]?|[kKmMgGtTpPeE]?B?)\s*/\s*s|[0-9.]+\s*[kKmMgG]?([bB]its?\s*/\s*s|bps)`
}
func (Pace) form() string      { return anyCase("off") + `|[0-9]+\s*/\s*[smh]` }
func (Share) form() string     { return `[0-9]{1,2}\s*%` }
func (Duration) form() string  { return duration }
func (Bound) form() string     { return duration }
func (Term) form() string      { return duration }
func (Freshness) form() string { return anyCase("never") + `|` + duration }
func (Address) form() string   { return anyCase("off") + `|[^/ ]*:[0-9]{1,5}` }
func (Endpoint) form() string  { return anyCase("http") + `[sS]?://[^/?#@\s]+(/[^?#]*)?` }

func (Clock) form() string { return `([01]?[0-9]|2[0-3]):[0-5][0-9]|24:00` }

// Names of months and weekdays are not checked.
func (Cron) form() string {
	field := func(number string) string {
		one := `(\*|\?|(0?(` + number + `))(-(0?(` + number + `)))?)(/[0-9]+)?`
		return one + `(,` + one + `)*`
	}
	fields := []string{field(`[1-5]?[0-9]`), field(`1?[0-9]|2[0-3]`), field(`[1-9]|[12][0-9]|3[01]|[0-9]*[LlWw][-0-9A-Za-z]*`),
		field(`[1-9]|1[0-2]|[A-Za-z]{3}`), field(`[0-7]|[A-Za-z]{3}|[0-9A-Za-z]*[#Ll][0-9A-Za-z]*`)}
	return `((CRON_)?TZ=\S+\s+)?(@.+|` + strings.Join(fields, `\s+`) + `)`
}

// whoForm is the form of an access.Who.
const whoForm = `anyone|(user|group|token|certificate|network|issuer):.+`

// anyCase matches a word in any case. A flag for that is not known to all programs that read the schema.
func anyCase(word string) string {
	return regexp.MustCompile(`.`).ReplaceAllStringFunc(word, func(c string) string { return "[" + c + strings.ToUpper(c) + "]" })
}
