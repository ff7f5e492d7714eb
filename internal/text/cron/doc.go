// Package cron says when a schedule is due. It never reads the clock or the machine's time zone, so every node that is
// asked gives the same answer.
//
// # Expressions
//
//	[CRON_TZ=Zone] [second] minute hour day-of-month month day-of-week
//	[CRON_TZ=Zone] @yearly | @annually | @monthly | @weekly | @daily | @midnight | @hourly
//	@every duration
//
// A field is a list of values (5), ranges (1-5) and stars (* or ?), each with an optional step (*/10, 1-5/2; 5/10 runs to the
// end of the field). Months and days of the week also have names of three letters, in any case. Sunday is 0 and 7. As in
// Vixie cron, a day has to fit only one of the two day fields, unless one of them begins with a star.
//
// "@every 10s" is due at the multiples of its duration since the Unix epoch. The duration is a whole number of seconds.
//
// # Time zones
//
// Times are UTC unless the expression begins with CRON_TZ= or TZ= and a name of the IANA database. A time is due at the first
// instant at which the zone's clocks show it or a later time. So all times that daylight saving skips make one run right after
// the gap, and a time that occurs twice is due the first time only.
//
// The database is linked into the program. Package time prefers the machine's copy if there is one, so nodes may disagree about
// a zone whose rules have changed between their copies.
//
// github.com/robfig/cron reads the fields (parse.go). The search for the next time is in schedule.go, because the library's own
// omits skipped times, runs repeated ones twice, and gives up after five years.
package cron
