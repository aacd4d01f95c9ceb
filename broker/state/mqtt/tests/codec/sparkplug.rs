use mqtt::sparkplug::{certificate_subject, stamp_death};

#[test]
fn only_births_have_a_certificate() {
    for birth in ["spBv1//0.g.NBIRTH.n", "spBv1//0.g.DBIRTH.n.d"] {
        let expected = format!("$sparkplug.certificates.{birth}").into_bytes();
        assert_eq!(certificate_subject(&expected), None);
        assert_eq!(certificate_subject(birth.as_bytes()), Some(expected));
    }
    for other in [
        "spBv1//0.g.NDATA.n",
        "spBv1//0.g.NBIRTH",
        "spBv1//0.g.DBIRTH.n.d.x",
        "spBv1.0.g.NBIRTH.n",
    ] {
        assert_eq!(certificate_subject(other.as_bytes()), None, "{other}");
    }
}

#[test]
fn a_death_gets_its_timestamp_replaced_or_added() {
    let stamp = |payload: &[u8]| stamp_death(b"spBv1//0.g.NDEATH.n", payload, 300);
    assert_eq!(
        stamp(b"\x12\x02\x08\x01\x08\x05\x18\x01").unwrap(),
        b"\x12\x02\x08\x01\x08\xac\x02\x18\x01"
    );
    assert_eq!(stamp(b"\x18\x01").unwrap(), b"\x18\x01\x08\xac\x02");
    assert_eq!(stamp(b"").unwrap(), b"\x08\xac\x02");
    for not_protobuf in [&b"\x12\x05x"[..], b"\x08", b"\0\0", b"{}"] {
        assert_eq!(stamp(not_protobuf), None);
    }
    assert_eq!(stamp_death(b"spBv1//0.g.NDATA.n", b"", 300), None);
}
