/* SPDX-License-Identifier: Apache-2.0 */
/* Parsing and classification of the errors that S3 and STS return. */
#include "backend/aws/error.h"

#include "base/xml.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Stores an element of the error document. If a name occurs more than once, the first value
 * wins. */
static int xml_error_element(void *user, const char *path, const char *text)
{
    struct s3_xml_error *e = user;
    const struct {
        const char *name;
        char *field;
        size_t size;
    } fields[] = {
        {"/Code", e->code, sizeof(e->code)},
        {"/Message", e->message, sizeof(e->message)},
        {"/Region", e->region, sizeof(e->region)},
        {"/Endpoint", e->endpoint, sizeof(e->endpoint)},
    };
    const char *name = strrchr(path, '/');
    for (size_t i = 0; name && i < ZC_ARRAY_SIZE(fields); i++) {
        char *to = fields[i].field;
        if (strcmp(name, fields[i].name) != 0 || *to)
            continue;
        snprintf(to, fields[i].size, "%s", text);
        zc_text_one_line(to);
    }
    return 0;
}

int s3_xml_error_parse(const void *body, size_t n, struct s3_xml_error *out)
{
    *out = (struct s3_xml_error){0};
    zc_xml_read(body, ZC_MIN(n, ZC_MIB), xml_error_element,
                out); /* A malformed document still yields the elements before the defect. */
    return out->code[0] ? 0 : -EBADMSG;
}

bool s3_error_is_transient(const char *code)
{
    static const char *const codes[] = {
        /* throttling */
        "BandwidthLimitExceeded",
        "EC2ThrottledException",
        "LimitExceededException",
        "ProvisionedThroughputExceededException",
        "RequestLimitExceeded",
        "RequestThrottled",
        "RequestThrottledException",
        "SlowDown",
        "SlowDownException",
        "ThrottledException",
        "Throttling",
        "ThrottlingException",
        "TooManyRequestsException",
        "TransactionInProgressException",
        "slow_down", /* OAuth 2.0, from the SSO token service */
        /* transient failures */
        "IDPCommunicationError",
        "InternalError",
        "PriorRequestNotComplete",
        "RequestTimeout",
        "RequestTimeoutException",
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(codes); i++)
        if (strcmp(code, codes[i]) == 0)
            return true;
    return false;
}
