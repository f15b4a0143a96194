# SPDX-License-Identifier: Apache-2.0
# A build whose target is deleted if its recipe fails or is terminated.
SHELL = bash
.DELETE_ON_ERROR:
$(N).out:
	cat "$$IN/a.bin" > $@; stop; cat "$$IN/b.bin" >> $@
