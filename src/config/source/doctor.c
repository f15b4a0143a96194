/* SPDX-License-Identifier: Apache-2.0 */
/* The reporting of the steps of `zcache doctor`. */
#include "config/source/doctor.h"

#include "base/redact.h"
#include "base/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define TEXT_BYTES 3000
#define KEY_MIN 16 /* a shorter key is a user name, which may also be part of other words */
#define KEY_SHOWN 4

void zc_doc_group(struct zc_doctor *d, const char *name)
{
    d->group = name;
}

static void doctor_mask(char *text, const char *key)
{
    size_t n = strlen(key);
    for (char *at = text; n >= KEY_MIN && (at = strstr(at, key)); at += n)
        memset(at, '*', n - KEY_SHOWN);
}

void zc_doc_report(struct zc_doctor *d, struct zc_doc_step step)
{
    char text[TEXT_BYTES];
    snprintf(text, sizeof(text), "%s", step.text);
    zc_text_one_line(text); /* a name from the store must not control the terminal */
    zc_redact_text(text);
    if (d->thorough)
        doctor_mask(text, d->access_key);
    d->failed += step.result == ZC_DOC_FAILED;
    d->warnings += step.result == ZC_DOC_WARNING;
    d->untested += step.result == ZC_DOC_UNTESTED;
    if (step.result != ZC_DOC_WARNING && step.result != ZC_DOC_FAILED)
        step.fix = step.consequence = NULL;
    step.group = d->group;
    step.text = text;
    d->report(d->user, &step);
}

void zc_doc_step(struct zc_doctor *d, const char *name, enum zc_doc_result r, double ms,
                 const char *fix, const char *fmt, ...)
{
    char text[TEXT_BYTES];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    zc_doc_report(
        d, (struct zc_doc_step){
               .name = name, .result = r, .ms = ms, .fix = fix && *fix ? fix : NULL, .text = text});
}
