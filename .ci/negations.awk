# Reports negated commands of a shell script whose status nobody reads. `set -e` ignores those, so they can't fail a
# test. The status is read if `||`, `&&`, `then` or `do` follows, or if the command ends a function.
function report() {
    print FILENAME ":" pending ": a negated command can't fail a script: use a function that exits, such as absent"
    failed = 1
}

pending && $0 !~ /^ *}/ { report() }
{ pending = 0 }
/^ *#/ { next }
{
    rest = $0
    while (match(rest, /(^ *|[;{(] *|\) +|&& *|\|\| *|(^| )(do|then|else) +)! /)) {
        rest = substr(rest, RSTART + RLENGTH)
        command = rest
        gsub(/'[^']*'|"[^"]*"/, "", command)
        if (command ~ /^[^;]*(\|\||&&|; *(then|do|})( |$))/) continue
        pending = FNR
        if (command !~ /;/) break
        report()
        pending = 0
    }
}
END {
    if (pending) report()
    exit failed
}
