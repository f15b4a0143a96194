/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The machine's MIT Kerberos library, loaded when the first source logs in with Kerberos. It is not
 * linked, because its configuration, plugins and credential caches belong to the machine, and
 * because machines without secured HDFS need not have it.
 */
#ifndef ZC_HDFS_KERBEROS_H
#define ZC_HDFS_KERBEROS_H

#include "base/error.h"

#include <gssapi/gssapi.h>
#include <gssapi/gssapi_ext.h>
#include <gssapi/gssapi_krb5.h>
#include <krb5.h>

/* The functions and variables that zcache uses. */
#define KERBEROS_SYMBOLS(X)                                                                        \
    X(GSS_C_NT_HOSTBASED_SERVICE)                                                                  \
    X(GSS_C_NT_USER_NAME)                                                                          \
    X(GSS_KRB5_NT_PRINCIPAL_NAME)                                                                  \
    X(gss_mech_krb5)                                                                               \
    X(gss_acquire_cred_from)                                                                       \
    X(gss_delete_sec_context)                                                                      \
    X(gss_display_status)                                                                          \
    X(gss_import_name)                                                                             \
    X(gss_init_sec_context)                                                                        \
    X(gss_release_buffer)                                                                          \
    X(gss_release_cred)                                                                            \
    X(gss_release_name)                                                                            \
    X(krb5_cc_default_name)                                                                        \
    X(krb5_cc_destroy)                                                                             \
    X(krb5_cc_resolve)                                                                             \
    X(krb5_free_context)                                                                           \
    X(krb5_free_keytab_entry_contents)                                                             \
    X(krb5_free_principal)                                                                         \
    X(krb5_free_unparsed_name)                                                                     \
    X(krb5_init_context)                                                                           \
    X(krb5_kt_close)                                                                               \
    X(krb5_kt_get_entry)                                                                           \
    X(krb5_kt_resolve)                                                                             \
    X(krb5_parse_name)                                                                             \
    X(krb5_sname_to_principal)                                                                     \
    X(krb5_unparse_name)

/* The address of each symbol, under the symbol's name. */
struct kerberos_library {
#define KERBEROS_MEMBER(name) typeof(name) *(name);
    KERBEROS_SYMBOLS(KERBEROS_MEMBER)
#undef KERBEROS_MEMBER
};

/* Valid and constant once kerberos_load has succeeded. */
extern struct kerberos_library kerberos;

/* Loads the library, unless it is loaded already. Thread-safe. Returns 0, or -EACCES with a message
   that names the package to install. `err` may be NULL. */
int kerberos_load(struct zc_error *err);

#endif
