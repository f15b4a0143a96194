# SPDX-License-Identifier: Apache-2.0
# fish completion for zcache: commands and options come from zcache's own help.

function __zcache_commands
    zcache --help 2>/dev/null | string replace -rf '^  zcache ([a-z]+) .*' '$1' | sort -u
end

function __zcache_words
    set -l typed (commandline -opc)
    set -l help (zcache $typed[2] --help-all 2>/dev/null)
    if test $typed[2] = run
        if set -l separator (contains -i -- -- $typed) # the job's command line
            set -e typed[1..$separator]
            complete -C (string join ' ' -- (string escape -- $typed) (commandline -ct))
            return
        end
        set -a help (zcache mount --help-all 2>/dev/null | string match -rv -- ' --(?:foreground|help) ')
    end
    if string match -qr -- '^--[a-z0-9-]+$' $typed[-1] # "auto|on|off" of the option's line
        set -l choices (string replace -rf -- "^ .*$typed[-1] ([a-z-]+\|[a-z|-]+).*" '$1' $help)
        if test -n "$choices"
            string split '|' $choices
            return
        end
    end
    string replace -rf '^  (?:-[a-zA-Z],|   ) (--[a-z0-9-]+)(?: \S+)? *(.*)' '$1\t$2' -- $help
end

complete -c zcache -n __fish_use_subcommand -f -a '(__zcache_commands)'
complete -c zcache -n 'not __fish_use_subcommand' -a '(__zcache_words)'
