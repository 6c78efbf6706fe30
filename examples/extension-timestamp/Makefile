MODULE ?= module.wasm
SDK    ?= ../../sdk/c

# With the stack first in memory, an overflow traps and overwrites no globals.
$(MODULE): timestamp.c $(SDK)/dunlin.h
	clang --target=wasm32-wasi -mexec-model=reactor -std=c2x -O2 -Wall -Wextra -Werror -I$(SDK) \
		-Wl,--stack-first,--strip-all -o $@ $<
